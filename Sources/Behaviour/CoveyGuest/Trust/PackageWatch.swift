internal import CCovey
internal import CoveySystem
internal import Glibc

/// Reports the bundles of CAs that Python's installers write to the root disk, wherever the environment is.
final class PackageWatch {
    private let loop: EventLoop
    private let group: Int32

    /// Errors: where the kernel has no fanotify.
    init(on mount: String, loop: EventLoop, found: @escaping (String) -> Void) throws(SystemError) {
        let group: Int32 = try check("fanotify_mark", mount) { covey_writes_open(mount) }
        self.loop = loop
        self.group = group
        try loop.add(group, .readable) { _ in
            var files: [Int32] = [Int32](repeating: -1, count: Int(COVEY_WRITES_AT_ONCE))
            let count: Int32 = covey_writes_read(group, &files)
            for file in files.prefix(max(Int(count), 0)) {
                let path: String? = try? linkTarget("/proc/self/fd/\(file)")
                close(file)
                if let path, Self.isBundle(path) { found(path) }
            }
        }
    }

    deinit {
        loop.remove(group)
        close(group)
    }

    /// uv links a package's files to its cache. conda and container engines check the files in theirs.
    static func isBundle(_ path: String) -> Bool {
        guard path.utf8.last == UInt8(ascii: "m"),
            ClientStores.pythonBundles.contains(where: { path.utf8.reversed().starts(with: "/\($0)".utf8.reversed()) })
        else { return false }
        let parts: Set<Substring> = Set(path[...].parts(47))
        return !parts.isDisjoint(with: ["site-packages", "dist-packages", "uv"])
            && parts.isDisjoint(with: ["pkgs", "docker", "containerd", "containers", "buildkit"])
    }
}
