internal import ArgumentParser
internal import CoveyModel
internal import CoveySystem
internal import CoveyText

/// The options that give a VM secrets.
struct SecretOptions: ParsableArguments, Sendable {
    @Option(.secrets) var secret: [String] = []
    @Option(.secretFiles) var secretFile: [String] = []

    /// The error does not quote the argument, which may be a value.
    func uses() throws -> [SecretUse] {
        func read(_ text: String, isFile: Bool) throws -> SecretUse {
            if let use = SecretUse(text), use.isFile == isFile { return use }
            let form = isFile ? "--secret-file takes /PATH=NAME" : "--secret takes VARIABLE=NAME"
            throw ValidationError("\(form), with a name from covey secret ls")
        }
        return try secret.map { try read($0, isFile: false) } + secretFile.map { try read($0, isFile: true) }
    }
}

extension SecretValue {
    /// A terminal does not echo it. A value of one line loses its line ending; a longer one, such as a key file, stays whole.
    static func fromStandardInput() async throws -> SecretValue {
        try await BlockingPool().run {
            if let typed = try Prompt.ask("Value: ", hidden: true) { return SecretValue(typed) }
            var text: String
            do throws(CoveyError) { text = try TextFile(input: "-").verbatim } catch {
                throw CoveyError(
                    error.code, error.message, remedy: "pass UTF-8 text, and encode binary data with base64")
            }
            if text.last?.isNewline == true, !text.dropLast().contains(where: \.isNewline) { text.removeLast() }
            return SecretValue(text)
        }
    }
}
