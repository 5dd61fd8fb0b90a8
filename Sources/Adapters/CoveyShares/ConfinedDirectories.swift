package import CoveyModel
package import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import FoundationEssentials
internal import Glibc

/// Reads and writes host directories through a ``DirectoryProgram`` for each.
package struct ConfinedDirectories: HostDirectories {
    private struct Capture: DirectoryCapture {
        let process: DirectoryProcess
        let isFile: Bool
        let size: ByteCount
        let mounts: [String]

        func pass(isFinal: Bool) async throws -> [Range<Int64>] { try await process.ask(.pass(isFinal: isFinal)).parts }

        func close() { process.end() }
    }

    private static let searchLimit: Duration = .seconds(10)
    private static let walkLimit: Duration = .seconds(3600)
    private static let unpackLimit: Duration = .seconds(86_400)

    private let program: String
    private let users: SubordinateFiles
    private let pool: BlockingPool = BlockingPool("covey-directories")

    /// - Parameter program: An executable that runs the ``DirectoryProgram``.
    package init(program: String = "/proc/self/exe", users: SubordinateFiles = SubordinateFiles()) {
        self.program = program
        self.users = users
    }

    package func open(
        _ share: SharedFolder, into file: String, skipping: @escaping @Sendable (DirectorySource) throws -> [String]
    ) async throws -> any DirectoryCapture {
        let source: DirectorySource = try await locate(share)
        let skipped: [String] = try skipping(source)
        var real: SharedFolder = share
        real.hostPath = source.path
        real.readOnly = true
        let process: DirectoryProcess = try await start(real, file, [.writeOnly, .create, .exclusive])
        let found: DirectoryProgram.Response = try await withDeadline(Self.walkLimit, "measuring \(share.hostPath)") {
            try await process.ask(.measure(identity: source.identity, isFile: source.isFile, skipping: skipped))
        }
        return Capture(process: process, isFile: source.isFile, size: ByteCount(found.size), mounts: found.mounts)
    }

    package func examine(_ place: SharedFolder) async throws -> DirectoryState {
        let state: DirectoryState? = try await ask(about: place, "/dev/null", within: Self.searchLimit) {
            .examine(path: place.hostPath, user: $0, group: $1)
        }.state
        guard let state else { throw CoveyError(.internalError, "\(place.hostPath) was not examined") }
        return state
    }

    package func unpack(_ file: String, at place: SharedFolder, isFile: Bool, replaces: Bool) async throws
        -> UnpackedDirectory
    {
        let response: DirectoryProgram.Response = try await ask(about: place, file, within: Self.unpackLimit) {
            .unpack(path: place.hostPath, user: $0, group: $1, isFile: isFile, replaces: replaces)
        }
        return response.unpacked
    }

    package func undoUnpack(at place: SharedFolder, to before: DirectoryState, aside: String?) async throws {
        _ = try await ask(about: place, "/dev/null", within: Self.walkLimit) {
            .undo(before: before, aside: aside, user: $0, group: $1)
        }
    }

    /// Asks a process that has the whole host as its share, since the place and its parents may be missing.
    private func ask(
        about place: SharedFolder, _ file: String, within limit: Duration,
        _ request: @escaping @Sendable (_ user: UInt32, _ group: UInt32) -> DirectoryProgram.Request
    ) async throws -> DirectoryProgram.Response {
        var host: SharedFolder = place
        host.hostPath = "/"
        host.readOnly = false
        let process: DirectoryProcess = try await start(host, file, .readOnly)
        defer { process.end() }
        return try await withDeadline(limit, "accessing \(place.hostPath)") {
            try await process.ask(request(process.user, process.group))
        }
    }

    private func start(_ share: SharedFolder, _ file: String, _ flags: OpenFlags) async throws -> DirectoryProcess {
        try await pool.run { [program, users] in
            let archive: FileDescriptor = try openFile(file, flags)
            let process: DirectoryProcess = try DirectoryProcess(
                program, serving: users.served(share), groups: share.groups, archive: archive.raw)
            try archive.close()
            return process
        }
    }

    private func locate(_ share: SharedFolder) async throws -> DirectorySource {
        try await withWorkDeadline(Self.searchLimit, "finding \(share.hostPath)") { [users] in
            try await onOwnThread {
                let served: ServedFolder = try users.served(share)
                let home: String? = SubordinateFiles.account(of: share.uid)?.home
                try Virtiofsd.act(as: share)
                do {
                    let found: ShareSource = try Virtiofsd.source(served, reading: nil)
                    return DirectorySource(path: found.path, identity: found.identity, isFile: found.isFile, home: home)
                } catch let error as SystemError where error.isErrno(ENOENT) {
                    throw CoveyError(.notFound, "it does not exist")
                }
            }
        }
    }
}

/// A running ``DirectoryProgram``. It ends with this object at the latest.
private final class DirectoryProcess: Sendable {
    private static let executable: Int32 = 4
    private static let largestResponse: Int = 256 << 20

    /// The ids of the share's user in its namespace.
    let user: UInt32
    let group: UInt32
    private let path: String
    private let process: SharedProcess
    private let requests: FileDescriptor
    private let responses: FileDescriptor

    private final class SharedProcess: Sendable {
        let descriptor: ProcessDescriptor

        init(_ descriptor: consuming ProcessDescriptor) { self.descriptor = descriptor }
    }

    init(_ program: String, serving folder: ServedFolder, groups: [UInt32], archive: Int32) throws {
        // Its user may be unable to reach the program by its path.
        let image: FileDescriptor = try openFile(program, .readOnly)
        var input = try makePipe()
        var output = try makePipe()
        let reader: FileDescriptor = input.takeFirst()
        let ownWriter: FileDescriptor = input.takeSecond()
        let ownReader: FileDescriptor = output.takeFirst()
        let writer: FileDescriptor = output.takeSecond()
        let plan: SpawnPlan = SpawnPlan(
            arguments: ["/proc/self/fd/\(Self.executable)", DirectoryProgram.argument],
            descriptors: [0: reader.raw, 1: writer.raw, DirectoryProgram.archive: archive, Self.executable: image.raw],
            rights: .serving(folder, groups: groups), isIsolated: true)
        let spawned: SpawnedProcess = try plan.start()
        try reader.close()
        try writer.close()
        try image.close()
        process = SharedProcess(spawned.takeDescriptor())
        requests = ownWriter
        responses = ownReader
        user = folder.users.first?.inside ?? 0
        group = folder.groups.first?.inside ?? 0
        path = folder.path
    }

    deinit {
        startThread(named: "covey-directory") { [process] in _ = try? process.descriptor.kill() }
    }

    func end() { try? process.descriptor.send(SIGKILL) }

    /// A cancelled call returns at once, even if a file system holds the process.
    func ask(_ request: DirectoryProgram.Request) async throws -> DirectoryProgram.Response {
        do {
            let response: DirectoryProgram.Response = try await onOwnThread { try self.exchange(request) }
            if let error = response.error { throw error }
            return response
        } catch {
            end()
            throw error
        }
    }

    private func exchange(_ request: DirectoryProgram.Request) throws -> DirectoryProgram.Response {
        try writeAll(requests.raw, Array(try JSONEncoder().encode(request)) + [10])
        var line: [UInt8] = []
        while line.last != 10 {
            guard let part = try readSome(responses.raw), !part.isEmpty, line.count < Self.largestResponse else {
                throw CoveyError(.failure, "the process that accesses \(path) has ended")
            }
            line += part
        }
        return try JSONDecoder().decode(DirectoryProgram.Response.self, from: Data(line))
    }
}

/// Runs `body` on a new thread, which a cancellation leaves to itself.
private func onOwnThread<T: Sendable>(_ body: @escaping @Sendable () throws -> T) async throws -> T {
    let (results, sink) = AsyncThrowingStream.makeStream(of: T.self)
    startThread(named: "covey-directory") { sink.yield(with: Result(catching: body)) }
    for try await result in results { return result }
    throw CancellationError()
}
