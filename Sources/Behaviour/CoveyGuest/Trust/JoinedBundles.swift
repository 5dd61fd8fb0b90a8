internal import CCovey
internal import CoveyGuestProtocol
internal import CoveySystem
internal import Glibc

/// Files in memory that have Covey's certificates and those of some of the guest's files, and follow their changes.
final class JoinedBundles {
    private static let most = 32

    private let directory: String
    private let loop: EventLoop
    private var inotify: Int32?
    private var certificates: [String] = []
    /// By its sources, how those were when a bundle was written.
    private var stamps: [[String]: [TrustFile.Stamp?]] = [:]

    init(in directory: String, loop: EventLoop) {
        self.directory = directory
        self.loop = loop
    }

    func set(_ certificates: [String]) {
        self.certificates = certificates
        for sources in stamps.keys { write(sources) }
    }

    /// Nil if it cannot be written, or there are too many.
    func path(joining sources: [String]) -> String? {
        guard stamps[sources] != nil || stamps.count < Self.most else { return nil }
        if stamps[sources] != sources.map(TrustFile.Stamp.init) { write(sources) }
        return stamps[sources] == nil ? nil : path(of: sources)
    }

    private func path(of sources: [String]) -> String {
        "\(directory)/\(String(CRC32C.checksum(Array(sources.joined(separator: ":").utf8)), radix: 16)).pem"
    }

    private func write(_ sources: [String]) {
        attempt { () throws(SystemError) in try watch(sources) }
        let current = sources.map(TrustFile.Stamp.init)
        let files = sources.flatMap { source in (try? listFolder(source))?.map { "\(source)/\($0)" } ?? [source] }
        var seen: Set<String> = []
        let all = (files.flatMap { PEM.certificates(in: TrustFile.read($0)) } + certificates).filter {
            seen.insert($0).inserted
        }
        attempt { () throws(SystemError) in
            try makeFolder(directory, mode: 0o755)
            try writeFileAtomically(path(of: sources), Array(all.joined().utf8), mode: 0o644)
            stamps[sources] = current
        }
    }

    /// Tools replace a bundle by renaming another, so its directory is watched.
    private func watch(_ sources: [String]) throws(SystemError) {
        if inotify == nil {
            let descriptor = try check("inotify_init1") { inotify_init1(Int32(IN_NONBLOCK | IN_CLOEXEC)) }
            inotify = descriptor
            try loop.add(descriptor, .readable) { [weak self] _ in self?.refresh(descriptor) }
        }
        guard let descriptor = inotify else { return }
        for source in sources {
            // After a failure, the next process still gets a current bundle.
            _ = inotify_add_watch(descriptor, parentFolder(resolvedPath(source)), UInt32(IN_CLOSE_WRITE | IN_MOVED_TO))
        }
    }

    private func refresh(_ descriptor: Int32) {
        _ = try? readSome(descriptor)
        for sources in stamps.keys { _ = path(joining: sources) }
    }
}
