extension ImageChoices {
    private static var mostWords: Int { 1024 }
    private static var longestWord: Int { 65536 }

    /// Throws ``ErrorCode/invalid`` for what no program could be started with.
    package func check() throws(CoveyError) {
        guard layerConfiguration?.utf8.count ?? 0 <= 256 << 10 else {
            throw CoveyError(.invalid, "the image's configuration is larger than 256 KiB")
        }
        try HiddenValue.refuse(among: environment)
        // A text's own `contains` could link the regular expressions into the guest agent.
        let layer: [UInt8] = Array((layerConfiguration ?? "").utf8)
        if layer.indices.contains(where: { layer[$0...].starts(with: HiddenValue.text.utf8) }) {
            try HiddenValue.refuse(among: ["a variable of the image": HiddenValue.text])
        }
        let words = (entrypoint ?? []) + (command ?? []) + environment.flatMap { [$0.key, $0.value] }
        let plain = words + [workingDirectory, user, initPath].compactMap(\.self)
        guard words.count <= ImageChoices.mostWords,
            plain.allSatisfy({ $0.utf8.count <= ImageChoices.longestWord && !$0.utf8.contains(0) })
        else { throw CoveyError(.invalid, "the image's command has too many or too long arguments") }
        guard entrypoint?.first != "", entrypoint != nil || command?.first != "" else {
            throw CoveyError(.invalid, "the image's command is empty", remedy: "set it with --entrypoint or --cmd")
        }
        for name in environment.keys where name.isEmpty || name.utf8.contains(61) {
            throw CoveyError(.invalid, "\"\(name)\" is not a valid variable name", remedy: "write NAME=VALUE")
        }
        if let workingDirectory, !workingDirectory.hasPrefix("/") {
            throw CoveyError(
                .invalid, "the directory \(workingDirectory) is not absolute", remedy: "use an absolute path")
        }
        if let initPath, initPath != "none", !initPath.hasPrefix("/") {
            throw CoveyError(.invalid, "the init \(initPath) is not absolute", remedy: "use an absolute path, or none")
        }
    }
}
