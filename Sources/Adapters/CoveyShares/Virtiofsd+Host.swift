internal import CCovey
package import CoveyModel
internal import CoveySystem
package import CoveyVMM
internal import Glibc

// The daemon reads and watches a share in a thread that has only the rights of the share's user.
extension Virtiofsd {
    /// procfs and sysfs, whose files have no size and depend on who reads them. Source: linux/magic.h.
    private static let kernelFileSystems: [UInt64] = [0x9FA0, 0x6265_6572]

    package func inspect(_ folder: SharedFolder, reading limit: Int?) async -> ShareSource? {
        // The share's server reports why a path is unusable.
        try? await withWorkDeadline(.seconds(5), "finding \(folder.hostPath)") { [users] in
            let (found, sink) = AsyncThrowingStream.makeStream(of: ShareSource.self)
            startThread(named: "covey-share") {
                sink.yield(
                    with: Result {
                        let served = try users.served(folder)
                        try Self.act(as: folder)
                        return try Self.source(served, reading: limit)
                    })
            }
            return try await found.first { _ in true }
        }
    }

    package func watch(
        _ folder: SharedFolder, except servers: Set<String>, report: @escaping @Sendable ([String]) async throws -> Void
    ) async throws {
        let (signals, sink) = AsyncThrowingStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let changed = Guarded(Set<String>())
        var pipe = try makePipe()
        let end = SharedDescriptor(pipe.takeFirst())
        let lifeline = SharedDescriptor(pipe.takeSecond())
        defer { withExtendedLifetime(lifeline) {} }
        startThread(named: "covey-watch") {
            do {
                // Only root's group says which process has made a change.
                let tree = try TreeWatch(except: servers)
                try Self.act(as: folder)
                try tree.run(on: folder.hostPath, until: end.raw) { paths in
                    changed.use { $0.formUnion(paths.prefix(max(TreeWatch.mostPending - $0.count, 0))) }
                    sink.yield()
                }
                sink.finish()
            } catch {
                sink.finish(throwing: CoveyError(.unsupported, "cannot watch \(folder.hostPath): \(error)"))
            }
        }
        for try await _ in signals { try await report(changed.use { exchange(&$0, with: []) }.sorted()) }
    }

    static func act(as folder: SharedFolder) throws {
        try check("setresuid") { covey_act_as(folder.uid, folder.gid, folder.groups, folder.groups.count) }
    }

    static func source(_ served: ServedFolder, reading limit: Int?) throws -> ShareSource {
        let place = FileDescriptor(owning: try check("open", served.path) { covey_locate(served.path) })
        let link = "/proc/self/fd/\(place.raw)"
        var facts = stat()
        try check("fstat", served.path) { fstat(place.raw, &facts) }
        var source = ShareSource(
            path: try linkTarget(link), identity: [UInt64(facts.st_dev), UInt64(facts.st_ino)],
            isFile: facts.st_mode & S_IFMT == S_IFREG)
        guard let limit, source.isFile, facts.st_size <= limit,
            !kernelFileSystems.contains(covey_file_system_type(place.raw)),
            let bytes = try? readFile(link, limit: limit)
        else { return source }
        func inside(_ id: UInt32, _ ranges: [IDRange]) -> UInt32 {
            ranges.first { id >= $0.outside && id - $0.outside < $0.count }.map { $0.inside + (id - $0.outside) }
                ?? 65534
        }
        source.content = ShareSource.Content(
            bytes: bytes, mode: facts.st_mode & 0o777, user: inside(facts.st_uid, served.users),
            group: inside(facts.st_gid, served.groups))
        try place.close()
        return source
    }
}
