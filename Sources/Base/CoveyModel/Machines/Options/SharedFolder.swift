/// A folder of the host that a machine sees live, served with the rights of the user who shared it.
package struct SharedFolder: Hashable, Codable, Sendable {
    /// How the machine's kernel knows it: unique in the machine, at most 36 bytes. Empty before the daemon chose it.
    package var tag: String
    /// The folder on the host, absolute.
    package var hostPath: String
    /// Where the machine sees it.
    package var path: String
    /// Whether the machine may only read.
    package var readOnly: Bool
    /// The user whose rights it is served with.
    package var uid: UInt32
    /// The user's group.
    package var gid: UInt32
    /// The user's further groups.
    package var groups: [UInt32]
    /// Whether it is a container's bind mount: its user's ids are the same in the guest, attributes are not cached, and a
    /// small read-only file is copied and kept up to date.
    @FalseWhenAbsent package var bind = false
    /// The part of it that is mounted, with a leading slash; nil for all. The guest looks it up, so that a symbolic link
    /// which a container has made cannot lead the host to another directory.
    package var subpath: String?
    /// Whether its user has said that it needs no locks in common with other VMs that write to it.
    @FalseWhenAbsent package var noLock: Bool = false

    /// With the value `true`, this label of a VM means ``noLock`` for all its shares.
    package static let noLockLabel: String = "covey.nolock"

    /// Makes a folder; the rights are nobody's until the daemon sets them.
    package init(
        tag: String = "", hostPath: String, path: String, readOnly: Bool = false, uid: UInt32 = .max,
        gid: UInt32 = .max, groups: [UInt32] = []
    ) {
        self.tag = tag
        self.hostPath = hostPath
        self.path = path
        self.readOnly = readOnly
        self.uid = uid
        self.gid = gid
        self.groups = groups
    }

    /// Whether it is copied if it is a small file, which leaves the VM's memory free to be saved.
    package var mayBeCopied: Bool { bind && readOnly && subpath == nil }

    /// Whether it hides a file of the image. The guest uses its own device for that.
    package var isNull: Bool { bind && hostPath == "/dev/null" }

    /// Whether it passes on the host's time zone, accounts or certificates. Such mounts often lack `:ro`, but hold no
    /// data that containers share.
    package var isHostSetting: Bool {
        let names = "localtime timezone hosts resolv.conf passwd group machine-id os-release ssl/certs"
        let settings = names.split(separator: " ").map { "/etc/\($0)" }
        return settings.contains(hostPath) || settings.prefix(2).contains(path)
            || "\(hostPath)/".hasPrefix("/usr/share/zoneinfo/")
    }

    /// How many a machine can have.
    package static let limit = 32
    /// How many further groups its user can have.
    package static let mostGroups = ServedFolder.mostGroups

    /// Reads `HOST:PATH`, optionally with `:ro`, `:rw` or `:nolock`; HOST may hold colons. Nil for anything else.
    package init?(_ text: String) {
        var parts = text.split(separator: ":", omittingEmptySubsequences: false).map { String($0) }
        var option: String = "rw"
        if parts.count > 2, let last = parts.last, ["ro", "rw", "nolock"].contains(last) {
            option = last
            parts.removeLast()
        }
        guard parts.count >= 2, let path = parts.popLast(), !path.isEmpty else { return nil }
        let host = parts.joined(separator: ":")
        guard !host.isEmpty else { return nil }
        self.init(hostPath: host, path: path, readOnly: option == "ro")
        noLock = option == "nolock"
    }
}

extension VirtualMachine {
    /// Whether it writes to one of its shares, and counts on locks there that span all writers.
    package func needsLocks(in share: SharedFolder) -> Bool {
        !share.readOnly && !share.noLock && !share.isHostSetting && metadata.labels[SharedFolder.noLockLabel] != "true"
    }
}

extension DriverName {
    /// Whether machines of this driver can see folders of the host: Firecracker has no virtio-fs.
    package var sharesFolders: Bool {
        switch self {
        case .qemu, .cloudHypervisor: true
        case .firecracker: false
        }
    }
}
