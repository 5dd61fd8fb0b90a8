internal import CCovey
internal import CoveyGuestProtocol
internal import CoveySystem
internal import Glibc

/// The directory of a tmpfs volume. It is in devtmpfs, the one file system in memory that every member of a kernel can mount.
struct MemoryVolume {
    /// Of the volume's disk, which is not used.
    let serial: String

    private var name: String { ".covey-memory/\(serial)" }

    /// The first member to mount it gives it its mode and owner.
    func mount(_ mount: GuestMount) throws(SystemError) {
        try StagedMount.with({ path throws(SystemError) in try mountFileSystem("devtmpfs", "devtmpfs", path) }) {
            root throws(SystemError) in
            let directory = "\(root)/\(name)"
            try makeFolder(parentFolder(directory))
            if mkdir(directory, 0o700) == 0 {
                try check("chown", name) {
                    chown(directory, Self.number("uid", in: mount) ?? 0, Self.number("gid", in: mount) ?? 0)
                }
                try check("chmod", name) { chmod(directory, Self.number("mode", in: mount, radix: 8) ?? 0o1777) }
            }
            try StagedMount.bind(part: mount, of: directory)
        }
    }

    /// For the keeper, when the last member that has it is gone. Idempotent.
    func remove() throws(SystemError) { try removeTree("/dev/\(name)") }

    private static func number(_ key: Substring, in mount: GuestMount, radix: Int = 10) -> UInt32? {
        let parts = mount.options.map { $0[...].parts(61) }.last { $0.count == 2 && $0[0] == key }
        return parts.flatMap { UInt32($0[1], radix: radix) }
    }
}
