internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import FoundationEssentials
internal import Synchronization

/// The host directories of one VM in a backup.
struct CopiedDirectories: Sendable {
    struct Copy: Sendable {
        var directory: BackupDirectory
        var file: String
        /// The parts of the file that are its archive.
        var parts: [Range<Int64>] = []
    }

    var scope: BackupScope
    var copies: [Copy] = []
    var lacks: [BackupItem] = []
}

/// Copies the host directories of some VMs of this node while those run, and what has changed while they are paused.
///
/// A directory that cannot be copied does not keep the rest from being backed up.
final class DirectoryCopies: Sendable {
    private struct Entry: Sendable {
        var capture: (any DirectoryCapture)?
        var copy: CopiedDirectories.Copy?
        var lacks: [BackupItem] = []
    }

    /// The longest that guests stay paused for their directories.
    static let pauseLimit: Duration = .seconds(30)
    private static let passLimit: Duration = .seconds(3 * 3600)
    /// A pass that takes longer is followed by another before the pause.
    private static let briefPass: Duration = .seconds(1)
    private static let mostPasses: Int = 3

    private let services: NodeServices
    private let scope: BackupScope
    private let location: BackupLocation
    /// By their paths.
    private let entries: Mutex<[String: Entry]> = Mutex([:])
    /// What each path has led to.
    private let realPaths: Guarded<[String: String]> = Guarded([:])
    private var node: NodeContext { services.node }

    private init(_ services: NodeServices, _ scope: BackupScope, _ location: BackupLocation) {
        self.services = services
        self.scope = scope
        self.location = location
    }

    /// Makes the first copies, lets `body` call ``fix()`` and use them, and removes them.
    static func with<T>(
        of machines: [VirtualMachine], _ scope: BackupScope, for location: BackupLocation, _ services: NodeServices,
        _ body: (DirectoryCopies) async throws -> T
    ) async throws -> T {
        let copies: DirectoryCopies = DirectoryCopies(services, scope, location)
        guard let first = machines.first(where: { $0.spec.shares.contains(where: scope.covers) }) else {
            return try await body(copies)
        }
        let folder: String = services.diskCopies.newDirectory(for: first.metadata.id)
        let result: T
        do {
            defer { for capture in copies.captures.values { capture.close() } }
            try await services.node.pool.run { try makeFolder(folder) }
            try await copies.begin(machines, in: folder)
            result = try await body(copies)
        } catch let error where !(error is FaultInjected) {
            try await Task { try await services.diskCopies.remove(folder) }.value
            throw error
        }
        try await services.diskCopies.remove(folder)
        return result
    }

    /// Whether the VMs have to be paused.
    var needsPause: Bool { !captures.isEmpty }

    /// Brings all copies to the present. Their writers must be paused.
    @Sendable func fix() async throws {
        let late: CoveyError = CoveyError(
            .deadline, "it changes too much to be copied in a pause of \(Self.pauseLimit.text)",
            remedy: "keep that data in a volume, or leave its busy part out with --exclude")
        try await withThrowingDiscardingTaskGroup { group in
            for (path, capture) in captures {
                group.addTask {
                    try await self.attempt(path, ifLate: late) {
                        let parts: [Range<Int64>] = try await withDeadline(Self.pauseLimit, "copying \(path)") {
                            try await capture.pass(isFinal: true)
                        }
                        self.entries.withLock { $0[path]?.copy?.parts = parts }
                    }
                    capture.close()
                }
            }
        }
    }

    /// What it has of a VM's directories, after ``fix()``.
    func result(for machine: VirtualMachine) -> CopiedDirectories {
        var result: CopiedDirectories = CopiedDirectories(scope: scope)
        for path in Set(machine.spec.shares.filter(scope.covers).map(\.plainHostPath)).sorted() {
            let late: BackupItem = BackupItem(
                .directory, path, reason: "it was mounted meanwhile", remedy: "repeat the backup")
            let entry: Entry = entries.withLock { $0[path] } ?? Entry(lacks: [late])
            result.lacks += entry.lacks
            guard var copy = entry.copy else { continue }
            copy.directory.size = ByteCount(copy.parts.reduce(0) { $0 + Int64($1.count) })
            result.copies.append(copy)
        }
        return result
    }

    private var captures: [String: any DirectoryCapture] { entries.withLock { $0.compactMapValues(\.capture) } }

    private func begin(_ machines: [VirtualMachine], in folder: String) async throws {
        var own: [String: String] = [:]
        for path in services.host.ownDirectories { own[try await real(path)] = "Covey's own directories" }
        if case .directory(let path) = location { own[try await real(path)] = "the backup store" }
        let mounted: Set<String> = Set(machines.flatMap(\.spec.shares).filter(scope.covers).map(\.plainHostPath))
        var began: Duration = node.clock.uptime()
        let shares: [(share: SharedFolder, machine: VirtualMachine)] = machines.flatMap { machine in
            machine.spec.shares.filter(scope.covers).map { ($0, machine) }
        }
        // The inner ones first, since an outer one leaves out a link that stands for one.
        for (share, machine) in shares.sorted(by: { $0.share.plainHostPath.count > $1.share.plainHostPath.count }) {
            let path: String = share.plainHostPath
            guard entries.withLock({ $0[path] == nil }) else { continue }
            let file: String = "\(folder)/\(entries.withLock { $0.count }).tar"
            try await attempt(path) { try await open(share, of: machine, into: file, own: own, beside: mounted) }
        }
        for _ in 1..<Self.mostPasses where node.clock.uptime() - began > Self.briefPass {
            began = node.clock.uptime()
            for (path, capture) in captures { try await attempt(path) { try await pass(capture, path) } }
        }
    }

    /// - Parameter mounted: The directories that get copies of their own.
    private func open(
        _ share: SharedFolder, of machine: VirtualMachine, into file: String, own: [String: String],
        beside mounted: Set<String>
    ) async throws {
        let path: String = share.plainHostPath
        let isNamed: Bool = scope.include.contains(path)
        if let unnamed = scope.unnamed(among: [share]).first {
            entries.withLock { $0[path] = Entry(lacks: [unnamed]) }
            return
        }
        let naming: String = "add --include \(path) or --exclude \(path)"
        let restart: String = "restart vm \(machine.metadata.name)"
        let excluded: [String] = scope.exclude.compactMap { $0.subpath(below: path) }
        let served: [UInt64]? = try await servedIdentity(of: share, in: machine)
        let spool: String = try await real(node.layout.diskCopies)
        let capture: any DirectoryCapture = try await services.host.hostDirectories().open(share, into: file) {
            source in
            let reason: String? = [path, source.path].lazy.compactMap {
                BackupScope.sensitivity(of: $0, home: source.home, own: own)
            }.first
            if let reason, !isNamed {
                throw CoveyError(.invalid, "\(reason), so it needs --include or --exclude", remedy: naming)
            }
            guard source.isFile || served ?? source.identity == source.identity else {
                throw CoveyError(
                    .conflict, "it was replaced on the host, and the VM keeps the old one until it restarts",
                    remedy: restart)
            }
            self.realPaths.use { $0[path] = source.path }
            return excluded + self.links(in: path) + [spool.subpath(below: source.path)].compactMap(\.self)
        }
        let base: String = path == "/" ? "" : path
        let mounts: [String] = capture.mounts.map { base + $0 }
        let directory: BackupDirectory = BackupDirectory(
            path: path, isFile: capture.isFile, size: capture.size, bind: share.bind,
            omitted: (excluded + links(in: path)).map { base + $0 } + mounts)
        let lacks: [BackupItem] = mounts.filter { mount in
            !mounted.contains(mount)
                && !scope.exclude.contains { mount.subpath(below: $0) != nil && $0.count > path.count }
        }
        .map {
            BackupItem(
                .directory, $0, reason: "it is a mount, which is not followed",
                remedy: "mount \($0) into the VM by itself, or give it up with --exclude \($0)")
        }
        entries.withLock {
            $0[path] = Entry(
                capture: capture, copy: CopiedDirectories.Copy(directory: directory, file: file), lacks: lacks)
        }
        guard isNamed || capture.size <= BackupScope.largestUnnamed else {
            throw CoveyError(
                .invalid, "it has over \(BackupScope.largestUnnamed), so it needs --include or --exclude",
                remedy: naming)
        }
        let needed: ByteCount = ByteCount(capture.size.bytes + ByteCount.gibibytes(1).bytes)
        guard try await node.pool.run({ try freeSpace(in: spool) }) > needed else {
            throw CoveyError(
                .exhausted, "its copy needs \(needed.rounded) of free space on the node",
                remedy: "free space in \(spool)")
        }
        try await pass(capture, path)
    }

    /// The directories in one that have copies of their own, and that a symbolic link leads to.
    private func links(in path: String) -> [String] {
        realPaths.use { known in
            known.compactMap { inner, real in
                inner.subpath(below: path).flatMap { real.subpath(below: known[path] ?? path) == $0 ? nil : $0 }
            }
        }
    }

    private func pass(_ capture: any DirectoryCapture, _ path: String) async throws {
        _ = try await withDeadline(Self.passLimit, "copying \(path)") { try await capture.pass(isFinal: false) }
    }

    /// What a running VM has mounted, if it has a server of its own for that.
    private func servedIdentity(of share: SharedFolder, in machine: VirtualMachine) async throws -> [UInt64]? {
        guard let run = services.diskCopies.run(of: machine.metadata.id) else { return nil }
        return try await RunMounts.read(machine.metadata.id, run.generation, on: node)?.shares.servers
            .first { $0.folder.hostPath == share.hostPath }?.identity
    }

    /// Gives a directory up if `body` fails, and frees its space.
    private func attempt(_ path: String, ifLate late: CoveyError? = nil, _ body: () async throws -> Void) async throws {
        do { try await body() } catch let cause where !Task.isCancelled {
            let error: CoveyError = .wrapping(cause)
            let shown: CoveyError = error.code == .deadline ? late ?? error : error
            let remedy: String? = shown.remedy ?? Self.remedy(for: shown.code, at: path)
            let item: BackupItem = BackupItem(.directory, path, reason: shown.message, remedy: remedy)
            let old: Entry? = entries.withLock {
                $0.updateValue(Entry(lacks: [item]), forKey: path)
            }
            old?.capture?.close()
            if let file = old?.copy?.file { try await node.pool.run { try removeFile(file) } }
        }
    }

    /// For an error that has none of its own.
    private static func remedy(for code: ErrorCode, at path: String) -> String? {
        let steps: [ErrorCode: String] = [
            .notFound: "bring \(path) back", .denied: "let the user who has mounted \(path) read all of it",
            .conflict: "repeat the backup while nothing on the host changes \(path)",
        ]
        return steps[code].map { "\($0), or give it up with --exclude \(path)" }
    }

    private func real(_ path: String) async throws -> String {
        try await node.pool.run { @Sendable () throws -> String in URL(filePath: path).resolvingSymlinksInPath().path }
    }
}
