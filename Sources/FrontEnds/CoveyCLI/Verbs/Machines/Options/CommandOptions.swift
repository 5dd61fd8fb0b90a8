internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// Decides what a new VM runs, from the image's entrypoint and command and the words after the image.
struct CommandOptions: ParsableArguments, Sendable {
    @Option(.entrypoint) var entrypoint: String?

    /// Set by ``Invocation`` when the command was written without `--`.
    @Flag(help: .private)
    var keepEntrypoint = false

    private func replacesEntrypoint(with words: [String]) -> Bool {
        entrypoint == nil && !keepEntrypoint && words.first?.hasPrefix("-") == false
    }

    /// The arguments of the main process; empty if the VM boots the image's init or idles.
    ///
    /// - Parameter image: Nil for an image that is built on first use, which has no entrypoint.
    func arguments(
        _ words: [String], image: ImageConfiguration?, terminal: Bool = false, input: Bool = false
    ) throws(CoveyError) -> [String] {
        let replacement = entrypoint.map { $0.isEmpty ? [] : [$0] } ?? (replacesEntrypoint(with: words) ? [] : nil)
        return try CommandOverride(entrypoint: replacement, arguments: words).resolved(
            in: image, terminal: terminal, input: input)
    }

    /// The main process; nil as for empty ``arguments(_:image:terminal:input:)``. Reports a skipped entrypoint.
    func program(
        _ words: [String], image: Image?, client: CoveyClient, terminal: Bool = false, input: Bool = false
    ) async throws -> Program? {
        var configuration = image?.status.configuration
        let replaces = replacesEntrypoint(with: words)
        if let image, image.spec.isPulled || !replaces && (!words.isEmpty || entrypoint != nil || terminal || input) {
            configuration = try await client.configuration(of: image)
        }
        if replaces, let skipped = configuration?.entrypoint, !skipped.isEmpty {
            Standard.error(
                "note: the command after -- replaces the image's entrypoint (\(skipped.joined(separator: " "))); "
                    + "leave out -- to keep it\n")
        }
        let arguments = try arguments(words, image: configuration, terminal: terminal, input: input)
        guard !arguments.isEmpty else { return nil }
        return Program(
            arguments: arguments, environment: terminal ? MachineRun.terminalEnvironment : [:], terminal: terminal,
            standardInput: input)
    }
}

extension CoveyClient {
    /// An image's configuration. Waits for it if another command is still pulling or building the image.
    func configuration(of image: Image) async throws -> ImageConfiguration? {
        guard image.status.state == .pending || image.status.state == .building else {
            return image.status.configuration
        }
        let id = image.metadata.id.description
        for operation in try await operations.list()
        where operation.spec.targetID == id && !operation.status.state.isFinal {
            try await operations.finish(operation)
        }
        return try await self.images.get(id).status.configuration
    }
}
