internal import CCovey
internal import CoveySystem
internal import Glibc

/// A process's call of `inotify_add_watch` for changes of something in a share.
struct WatchCall {
    /// Source: linux/magic.h, where virtio-fs counts as FUSE.
    private static let shareType: UInt64 = 0x6573_5546
    private static let pathOnly: Int32 = 0o10000000

    /// What it watches, without symbolic links.
    let path: String
    private let process: Int32
    private let descriptor: Int32
    private let mask: UInt32

    /// Nil for any other call, and for one that the kernel may refuse.
    init?(_ call: covey_watch_call) {
        let directory = "/proc/\(call.thread)"
        guard !InotifyMask(rawValue: call.mask).isDisjoint(with: .changes),
            let given = Self.text(at: call.path, in: directory)
        else { return nil }
        let start = given.utf8.first == UInt8(ascii: "/") ? "root" : "cwd/"
        let follows = !InotifyMask(rawValue: call.mask).contains(.dontFollow)
        let place = open("\(directory)/\(start)\(given)", Self.pathOnly | O_CLOEXEC | (follows ? 0 : O_NOFOLLOW))
        guard place >= 0 else { return nil }
        defer { close(place) }
        var theirs = stat()
        var ours = stat()
        // The caller may have mounts of its own.
        guard covey_file_system_type(place) == Self.shareType, fstat(place, &theirs) == 0,
            let found = try? linkTarget("/proc/self/fd/\(place)"), lstat(found, &ours) == 0,
            ours.st_dev == theirs.st_dev, ours.st_ino == theirs.st_ino,
            let process = Self.process(in: directory, ifItMayRead: theirs)
        else { return nil }
        path = found
        self.process = process
        descriptor = call.descriptor
        mask = call.mask
    }

    /// Adds the caller's watch on another path, and returns its descriptor.
    func add(on standIn: String) throws(SystemError) -> Int32 {
        let inotify = FileDescriptor(owning: try check("pidfd_getfd") { covey_take_descriptor(process, descriptor) })
        let watch = try check("inotify_add_watch", standIn) { inotify_add_watch(inotify.raw, standIn, mask) }
        try inotify.close()
        return watch
    }

    private static func text(at address: UInt64, in directory: String) -> String? {
        let memory = open("\(directory)/mem", O_RDONLY | O_CLOEXEC)
        guard memory >= 0 else { return nil }
        defer { close(memory) }
        var bytes = [UInt8](repeating: 0, count: Int(PATH_MAX))
        let count = pread(memory, &bytes, bytes.count, off_t(truncatingIfNeeded: address))
        guard count > 0, let end = bytes[..<count].firstIndex(of: 0), end > 0 else { return nil }
        return String(validating: bytes[..<end], as: UTF8.self)
    }

    private static func process(in directory: String, ifItMayRead file: stat) -> Int32? {
        let lines = ((try? readText("\(directory)/status")) ?? "").utf8.split(separator: UInt8(ascii: "\n"))
        func numbers(_ key: String) -> [UInt32] {
            let line = lines.first { $0.starts(with: key.utf8) }
            return line?.split { $0 <= UInt8(ascii: " ") }.compactMap { UInt32(Substring($0)) } ?? []
        }
        // The last of four ids is the one for files.
        guard let user = numbers("Uid:").last, let process = numbers("Tgid:").first else { return nil }
        let isInGroup = (numbers("Gid:").suffix(1) + numbers("Groups:")).contains(file.st_gid)
        let bit = user == file.st_uid ? S_IRUSR : isInGroup ? S_IRGRP : S_IROTH
        return user == 0 || file.st_mode & bit != 0 ? Int32(clamping: process) : nil
    }
}
