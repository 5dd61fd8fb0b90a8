/// A file on the client's host and its destination in a VM.
package struct HostFile: Hashable, Sendable, CustomStringConvertible {
    /// The guest directory of cloud-init's NoCloud data source.
    package static let seedDirectory = "/var/lib/cloud/seed/nocloud"
    /// The files that are generated for `userData`.
    package static let seedPaths: Set<String> = [
        "\(seedDirectory)/user-data", "\(seedDirectory)/meta-data", "\(seedDirectory)/network-config",
    ]

    /// The path on the host.
    package let source: String
    /// The path in the VM.
    package let target: String
    /// The mode in the VM; nil keeps the source's.
    package let mode: UInt32?

    /// Creates a mapping.
    package init(_ source: String, to target: String, mode: UInt32?) {
        self.source = source
        self.target = target
        self.mode = mode
    }

    /// Parses `HOST:GUEST[:MODE]`.
    package init?(_ argument: String) {
        // Only the host path may contain colons, so the guest path starts at the last `:/`.
        guard let place = argument.indices.last(where: { argument[$0...].hasPrefix(":/") }),
            place != argument.startIndex
        else { return nil }
        source = String(argument[..<place])
        let parts = argument[argument.index(after: place)...].split(separator: ":", omittingEmptySubsequences: false)
        guard parts.count <= 2, let target = parts.first else { return nil }
        self.target = String(target)
        guard parts.count == 2 else {
            mode = nil
            return
        }
        guard let mode = UInt32(parts[1], radix: 8), mode <= 0o777, !parts[1].hasPrefix("+") else { return nil }
        self.mode = mode
    }

    /// `HOST:GUEST[:MODE]`.
    package var description: String { "\(source):\(target)" + (mode.map { ":" + String($0, radix: 8) } ?? "") }
}
