internal import CoveyModel
internal import CoveySystem

extension Examination {
    /// Whether there is room on the disks, and whether their file systems will do.
    var places: [Finding] {
        var seen: Set<UInt64> = []
        var findings: [Finding] = []
        for (name, path) in [("state", root.state), ("images", root.images), ("machines", root.machines)] {
            // One file system is told once.
            if let device = host.facts(Self.nearest(host, path))?.device, !seen.insert(device).inserted { continue }
            if let found = Self.room(host, name, path) { findings.append(found) }
        }
        return findings + [fileSystem]
    }

    /// The folder, or the nearest one above it that is there.
    private static func nearest(_ host: HostView, _ path: String) -> String {
        var path = path
        while !path.isEmpty, path != "/", host.facts(path) == nil { path = parentFolder(path) }
        return path
    }

    /// How much room a folder has; nil where that cannot be said.
    static func room(_ host: HostView, _ name: String, _ path: String) -> Finding? {
        guard let space = host.space(host.place + nearest(host, path)) else { return nil }
        let check = "room.\(name)"
        let text = "\(ByteCount(space.free).rounded) of \(ByteCount(space.total).rounded) are free for \(path)"
        let remedy = "free up space: covey system df, covey image prune"
        // A disk and a log have to fit.
        if space.free < 16 << 20 { return Finding(check, .failure, text, remedy: remedy) }
        if let files = space.freeFiles, files < 100 {
            return Finding(check, .failure, "only \(files) inodes are free in \(path)", remedy: remedy)
        }
        if space.free < 2 << 30 { return Finding(check, .warning, text, remedy: remedy) }
        return Finding(check, .pass, text)
    }

    /// Kinds of file systems that lie on another host, where a commit is not what it is said to be.
    private static let distant: Set<String> = ["nfs", "nfs4", "cifs", "smb3", "9p", "virtiofs", "ceph", "fuse.sshfs"]

    private var fileSystem: Finding {
        let check = "disk.state"
        guard let mount = MountList(host.text("/proc/self/mountinfo") ?? "").mount(of: root.state) else {
            return Finding(
                check, .warning, "/proc/self/mountinfo does not list the file system of \(root.state)",
                remedy: "mount proc")
        }
        if mount.isReadOnly {
            return Finding(
                check, .failure, "\(root.state) is on \(mount.point), which is mounted read-only",
                remedy: "mount -o remount,rw \(mount.point)")
        }
        if Self.distant.contains(mount.kind) {
            return Finding(
                check, .failure, "\(root.state) is on \(mount.kind), which does not guarantee durability",
                remedy: "put the daemon's directories on a local file system")
        }
        if ["tmpfs", "ramfs"].contains(mount.kind) {
            return Finding(
                check, .warning, "\(root.state) is on \(mount.kind) and will be lost at a reboot",
                remedy: "put the daemon's directories on a disk")
        }
        return Finding(check, .pass, "\(root.state) is on \(mount.kind)")
    }
}

/// Mounts, as `/proc/self/mountinfo` lists them. Source: proc_pid_mountinfo(5).
private struct MountList {
    struct Mount {
        var point: String
        var kind: String
        var isReadOnly: Bool
    }

    private var mounts: [Mount] = []

    init(_ text: String) {
        for line in text.split(separator: "\n") {
            let fields = line.split(separator: " ")
            guard fields.count > 6, let dash = fields.firstIndex(of: "-"), fields.count > dash + 3 else { continue }
            let options = fields[5].split(separator: ",") + fields[dash + 3].split(separator: ",")
            let point = String(fields[4]).replacing("\\040", with: " ")
            mounts.append(
                Mount(point: point, kind: String(fields[dash + 1]), isReadOnly: options.contains("ro")))
        }
    }

    /// The mount that a path lies on: of those above it the deepest, and of those the last.
    func mount(of path: String) -> Mount? {
        mounts.filter { $0.point == "/" || path == $0.point || path.hasPrefix($0.point + "/") }
            .enumerated().max { ($0.element.point.utf8.count, $0.offset) < ($1.element.point.utf8.count, $1.offset) }?
            .element
    }
}
