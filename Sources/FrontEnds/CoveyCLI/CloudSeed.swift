internal import CoveyModel
internal import CoveyText

/// What cloud-init finds in a machine: its data source NoCloud, in the folder where it looks before any disk.
///
/// Source: cloud-init's documentation of NoCloud, "local filesystem".
struct CloudSeed: Sendable {
    private static let folder = HostFile.seedDirectory
    private static let gzipHeader: [UInt8] = [0x1f, 0x8b]

    /// The user's file.
    let userData: String
    /// The machine's name; nil where the daemon chooses it, and the host's name is then the one that the agent has set.
    let name: String?

    /// The files of the seed. Blocks. Errors: ``ErrorCode/notFound``; ``ErrorCode/invalid`` for what cloud-init would pass
    /// over in silence.
    func files() throws -> [MachineFile] {
        var data: MachineFile = try HostFile(userData, to: "\(Self.folder)/user-data", mode: 0o600).read()
        if let bytes = data.content, !bytes.starts(with: Self.gzipHeader) {
            let text: String = try TextFile(bytes: bytes, path: userData).text
            data = MachineFile(path: data.path, mode: data.mode, content: Array(text.utf8))
        }
        guard let content = data.content, Self.isKnown(content) else {
            throw CoveyError(
                .invalid, "\(userData) is not valid cloud-init user data",
                remedy: "start the file with #cloud-config, #!, #include or another cloud-init header")
        }
        // The first boot of an instance is what cloud-init acts on: each machine is one of its own.
        var lines = ["instance-id: covey-\(UInt64.random(in: .min ... .max))"]
        if let name { lines.append("local-hostname: \(name)") }
        let text = lines.joined(separator: "\n") + "\n"
        // The agent has set the machine's network; left to itself, cloud-init would have it ask for a DHCP server.
        return [
            data, MachineFile(path: "\(Self.folder)/meta-data", mode: 0o644, content: Array(text.utf8)),
            MachineFile(path: "\(Self.folder)/network-config", mode: 0o644, content: Array("config: disabled\n".utf8)),
        ]
    }

    private static let beginnings = [
        "#cloud-config", "#!", "#include", "#cloud-boothook", "#part-handler", "## template: jinja", "Content-Type:",
        "MIME-Version:", "From ",
    ]

    /// Whether it begins as cloud-init's formats do, or is compressed.
    private static func isKnown(_ content: [UInt8]) -> Bool {
        content.starts(with: gzipHeader) || beginnings.contains { content.starts(with: Array($0.utf8)) }
    }
}
