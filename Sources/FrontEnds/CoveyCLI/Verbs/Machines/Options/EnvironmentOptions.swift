internal import ArgumentParser
internal import CoveyModel
internal import CoveySystem
internal import CoveyText
internal import Glibc

/// `--env` and `--env-file`.
struct EnvironmentOptions: ParsableArguments, Sendable {
    @Option(.env, short: "e", note: "Use NAME=VALUE, or NAME to pass on your own value.")
    var env: [EnvironmentEntry] = []

    @Option(.envFile, completion: .file())
    var envFile: [String] = []

    /// The variables. Reads the files.
    func variables(inheriting caller: [String: String] = ProcessEnvironment.all) throws -> [String: String] {
        let entries = try envFile.flatMap { try EnvironmentEntry.read(file: $0) } + env
        for entry in entries where entry.value == nil {
            guard let raw = getenv(entry.name), String(validatingCString: raw) == nil else { continue }
            throw CoveyError(
                .invalid, "the value of \(entry.name) is not valid UTF-8", remedy: "encode it, for example with base64")
        }
        return EnvironmentEntry.variables(entries, inheriting: caller)
    }
}

/// `NAME=VALUE` or `NAME`.
struct EnvironmentEntry: ExpressibleByArgument, Hashable, Sendable {
    let name: String
    /// Nil takes the caller's value.
    let value: String?

    init?(argument: String) {
        let parts = argument.utf8.split(separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false)
        guard let first = parts.first, !first.isEmpty else { return nil }
        name = String(decoding: first, as: UTF8.self)
        value = parts.count == 2 ? String(decoding: parts[1], as: UTF8.self) : nil
    }

    /// Later entries win, and a bare name that the caller has not set is skipped.
    static func variables(_ entries: [EnvironmentEntry], inheriting caller: [String: String] = ProcessEnvironment.all)
        -> [String: String]
    {
        var variables: [String: String] = [:]
        for entry in entries {
            if let value = entry.value ?? caller[entry.name] { variables[entry.name] = value }
        }
        return variables
    }

    static func read(file path: String) throws -> [EnvironmentEntry] {
        try parse(try TextFile(path), path: path)
    }

    /// Parses Docker's format: one entry a line, `#` comments, and values taken literally, including any quotes.
    ///
    /// Errors name the line but never quote it, because it may hold a secret.
    static func parse(_ file: TextFile, path: String) throws -> [EnvironmentEntry] {
        var entries: [EnvironmentEntry] = []
        let lines = file.text.split(separator: "\n", omittingEmptySubsequences: false)
        for (index, raw) in lines.enumerated() {
            let line = String(raw.drop { $0.isWhitespace || $0 == "\u{FEFF}" })
            if line.isEmpty || line.hasPrefix("#") { continue }
            func refusal(_ why: String) -> CoveyError {
                CoveyError(
                    .invalid, "\(path):\(index + 1): the variable name \(why)",
                    remedy: "write NAME=VALUE on one line, without \"export\" and without spaces around =")
            }
            guard let entry = EnvironmentEntry(argument: line.contains("=") ? line : InputText.trimmed(line)) else {
                throw refusal("is missing")
            }
            for scalar in entry.name.unicodeScalars {
                if let name = InputText.invisibleName(scalar) { throw refusal("contains \(name)") }
                if scalar == " " { throw refusal("contains a space") }
                if scalar == "\"" || scalar == "'" { throw refusal("contains a quote") }
            }
            entries.append(entry)
        }
        return entries
    }
}
