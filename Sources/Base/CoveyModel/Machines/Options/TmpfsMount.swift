/// A file system in a VM's memory, empty at each boot.
package struct TmpfsMount: Hashable, Codable, Sendable, CustomStringConvertible {
    private static let flags = ["ro", "rw", "exec", "noexec", "suid", "nosuid", "dev", "nodev", "noatime", "relatime"]

    /// The absolute mount point.
    package var path: String
    /// Options of tmpfs(5) and mount(8), applied after `noexec,nosuid,nodev`.
    package var options: [String]

    /// Creates a mount without validating it.
    package init(path: String, options: [String] = []) {
        self.path = path
        self.options = options
    }

    /// `/dev/shm` with the given size.
    package init(sharedMemory size: ByteCount) { self.init(path: "/dev/shm", options: ["size=\(size.bytes)"]) }

    /// Parses `PATH[:OPTION,…]`. Errors: ``ErrorCode/invalid``.
    package init(text: String) throws(CoveyError) {
        let path = text.prefix { $0 != ":" }
        let options = text.dropFirst(path.count + 1).split { $0 == "," }.map { option in
            // Sizes that Covey accepts elsewhere and the kernel does not, such as 1.5G, become bytes.
            guard !TmpfsMount.isValid(String(option)), option.hasPrefix("size="),
                let size = ByteCount(String(option.dropFirst(5)))
            else { return String(option) }
            return "size=\(size.bytes)"
        }
        self.init(path: String(path), options: options)
        try check()
    }

    /// `PATH[:OPTION,…]`.
    package var description: String { options.isEmpty ? path : "\(path):\(options.joined(separator: ","))" }

    /// Errors: ``ErrorCode/invalid`` for an option that the guest kernel would reject.
    package func check() throws(CoveyError) {
        guard let bad = options.first(where: { !TmpfsMount.isValid($0) }) ?? options.dropFirst(32).first else { return }
        throw CoveyError(
            .invalid, "option \"\(bad)\" of tmpfs \(path) is not valid",
            remedy: "use size=64m, mode=1777, uid=N, gid=N, nr_inodes=N, \(TmpfsMount.flags.joined(separator: ", "))")
    }

    private static func isValid(_ option: String) -> Bool {
        let name = option.prefix { $0 != "=" }
        let value = option.dropFirst(name.count + 1)
        switch name {
        case "uid", "gid": return UInt32(value) != nil
        case "mode": return UInt16(value, radix: 8).map { $0 <= 0o7777 } ?? false
        case "size", "nr_inodes":
            let hasUnit = value.utf8.last.map { (name == "size" ? "kmgKMG%" : "kmgKMG").utf8.contains($0) } ?? false
            return UInt64(value.dropLast(hasUnit ? 1 : 0)) != nil
        case _: return flags.contains(option)
        }
    }
}
