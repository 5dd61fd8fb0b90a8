package import CoveyModel
internal import CoveySystem
internal import Glibc
package import Logging
internal import Synchronization

/// A node's hash-chained record of the calls that it has taken.
///
/// An entry is written before its call proceeds, and synced within seconds. A log that cannot be written stops no call,
/// so that a full disk can still be emptied; the lost entries show as a gap.
package final class AuditLog: Sendable {
    private final class OpenFile: Sendable {
        private let descriptor: FileDescriptor
        var raw: Int32 { descriptor.raw }

        init(_ descriptor: consuming FileDescriptor) { self.descriptor = descriptor }
    }

    private struct State {
        var head = AuditHead()
        var file: OpenFile?
        var size = 0
        var isFailing = false
    }

    /// The node's name.
    let node: String
    let now: @Sendable () -> Timestamp
    private let files: AuditFiles
    private let limits: (fileSize: Int, files: Int)
    private let pool = BlockingPool("covey-audit")
    private let logger: Logger
    private let state = Mutex(State())

    /// Opens a log, however damaged it is: ``verify()`` reports that. Blocks.
    ///
    /// - Parameter anchor: The head that the store has. If the files do not match it, the chain continues from it, so the
    ///   damage stays visible.
    package init(
        directory: String, node: String, anchor: AuditHead?, limits: (fileSize: Int, files: Int) = (8 << 20, 16),
        now: @escaping @Sendable () -> Timestamp, logger: Logger
    ) {
        (files, self.node, self.limits, self.now, self.logger) = (
            AuditFiles(directory: directory), node, limits, now, logger
        )
        let all = (try? files.list()) ?? []
        var head = AuditHead()
        for first in all.reversed() where head.sequence == 0 {
            head = files.lines(first).compactMap(\.self).last?.head ?? head
        }
        if let anchor, anchor != head, anchor.sequence >= all.first ?? 0 {
            let around = all.last { $0 <= anchor.sequence }.map { files.lines($0) } ?? []
            if !around.contains(where: { $0?.head == anchor }) {
                head = AuditHead(sequence: max(head.sequence, anchor.sequence), hash: anchor.hash)
            }
        }
        state.withLock { $0.head = head }
    }

    /// Appends an entry, also for a cancelled caller. Returns its sequence number.
    @discardableResult
    func record(_ entry: AuditEntry) async -> Int64? {
        try? await Task { try await pool.run { self.state.withLock { self.append(entry, &$0) } } }.value
    }

    /// Syncs the log, and passes its head on whenever that has changed, until it is cancelled.
    package func run(anchor: @escaping @Sendable (AuditHead) async throws -> Void) async throws {
        var anchored = AuditHead()
        while true {
            let isStopping = (try? await Task.sleep(for: .seconds(2))) == nil
            // In a task of its own, so that it also happens when the daemon stops.
            let stored = await Task { [anchored] in
                let head = try await pool.run { try self.sync(after: anchored) }
                if head != anchored {
                    try await withDeadline(.seconds(1), "storing the audit log's head") { try await anchor(head) }
                }
                return head
            }.result
            if case .success(let head) = stored { anchored = head }
            if isStopping { throw CancellationError() }
        }
    }

    /// Returns the newest head that is on disk. Blocks.
    private func sync(after known: AuditHead) throws -> AuditHead {
        let (head, file) = state.withLock { ($0.head, $0.file) }
        guard let file, head != known else { return known }
        try check("fsync", "the audit log") { fsync(file.raw) }
        return head
    }

    func entries(_ filter: AuditFilter) async throws -> [AuditEntry] {
        try await pool.run { [files] in try files.entries(filter, $0) }
    }

    func verify() async throws -> AuditVerdict {
        let found = try await pool.run { try self.files.verify(upTo: self.state.withLock { $0.head }, $0) }
        return AuditVerdict(node: node, entries: found.entries, problems: found.problems)
    }

    private func append(_ entry: AuditEntry, _ state: inout State) -> Int64 {
        do {
            if state.file == nil || state.size >= limits.fileSize { try openFile(&state) }
            try write(entry, &state)
            state.isFailing = false
        } catch {
            if !state.isFailing { logger.error("cannot write the audit log", metadata: ["error": "\(error)"]) }
            (state.head.sequence, state.file, state.isFailing) = (state.head.sequence + 1, nil, true)
        }
        return state.head.sequence
    }

    private func write(_ entry: AuditEntry, _ state: inout State) throws {
        guard let file = state.file else { return }
        var entry = entry
        (entry.sequence, entry.node) = (state.head.sequence + 1, node)
        let line = try AuditLine(entry, after: state.head.hash)
        let bytes = line.bytes
        try writeAll(file.raw, bytes)
        (state.head, state.size) = (line.head, state.size + bytes.count)
    }

    /// Returns the names of the shares' files. On a full disk the old lines are lost, so that new ones find space.
    private func keepShares(of leaving: ArraySlice<Int64>) throws -> [String] {
        let lines: [AuditLine] = leaving.flatMap { first -> [AuditLine] in files.lines(first).compactMap(\.self) }
        let kept: [AuditLine] = lines.filter { $0.isIntact && $0.content.entry.method != AuditFiles.rotation }
        do { return try files.shares.add(kept, size: limits.fileSize) } catch {
            logger.error("cannot keep the tenants' old audit entries", metadata: ["error": "\(error)"])
            return try files.shares.list()
        }
    }

    /// Continues the newest file without a torn last line, or starts another and moves the oldest to the shares.
    private func openFile(_ state: inout State) throws {
        if let full = state.file { try check("fsync", "the audit log") { fsync(full.raw) } }
        try makeFolder(files.directory)
        var all = try files.list()
        var content = all.last.flatMap(files.content)
        if content?.count ?? .max >= limits.fileSize {
            // A damaged file may have the next entry's name. The skipped numbers show as a gap.
            state.head.sequence = max(state.head.sequence, min(all.last ?? 0, 1 << 59))
            all.append(state.head.sequence + 1)
            content = nil
        }
        let path = files.path(all.last ?? 1)
        let file = try CoveySystem.openFile(path, [.writeOnly, .create, .append, .noFollow])
        let size = content?.lastIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? 0
        try check("ftruncate", path) { ftruncate(file.raw, size) }
        try syncFolder(files.directory)
        let shared = OpenFile(file)
        (state.file, state.size) = (shared, size)
        guard all.count > limits.files else { return }
        var rotation = AuditEntry(
            time: now(), subject: "covey", source: "daemon", method: AuditFiles.rotation, result: AuditEntry.succeeded)
        rotation.resource = "\(all[all.count - limits.files])"
        let shares: [String] = try keepShares(of: all.dropLast(limits.files))
        rotation.resourceID = AuditShares.digest(of: shares)
        try write(rotation, &state)
        try check("fsync", path) { fsync(shared.raw) }
        try files.shares.remove(except: shares)
        for first in all.dropLast(limits.files) { try removeTree(files.path(first)) }
    }
}
