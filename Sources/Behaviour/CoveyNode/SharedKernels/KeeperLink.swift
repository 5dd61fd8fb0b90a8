internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Synchronization

/// Runs commands in the keeper of a shared kernel.
final class KeeperLink: Sendable {
    /// How long a command may take, including the writing of a member's cached data.
    static let limit = Duration.seconds(90)

    let socket: String
    private let guests: any GuestConnector
    private let connecting = Turns<Int>()
    private let current = Mutex<(session: any GuestSession, listener: Task<Void, Never>)?>(nil)

    init(socket: String, guests: any GuestConnector) {
        self.socket = socket
        self.guests = guests
    }

    /// Returns its output.
    @discardableResult
    func run(_ command: KeeperCommand, within limit: Duration = KeeperLink.limit) async throws -> String {
        try await withWorkDeadline(limit, "waiting for the shared kernel") {
            try await self.finish(command, as: Self.freshID)
        }
    }

    /// Lasts as long as the member. The next daemon finds the same exec.
    func waitForEnd(of member: String) async throws { _ = try await finish(.wait(member), as: "wait-\(member)") }

    /// Starts a command that ends the keeper, and so has no result.
    func send(_ command: KeeperCommand) async throws {
        try await withWorkDeadline(.seconds(10), "waiting for the shared kernel") {
            _ = try await self.begin(command, as: Self.freshID, in: self.session())
        }
    }

    func close() async {
        guard let open = current.withLock({ $0.take() }) else { return }
        await open.session.close()
        open.listener.cancel()
    }

    private static var freshID: String { "\(UInt64.random(in: .min ... .max))" }

    private func finish(_ command: KeeperCommand, as id: String) async throws -> String {
        let session = try await session()
        let stream = try await begin(command, as: id, in: session)
        var printed: [UInt8] = []
        while let output = try await stream.next() {
            if case .bytes(_, _, let bytes) = output { printed += bytes.prefix(1024 - printed.count) }
            guard case .ended(let exit) = output else { continue }
            try await session.acknowledge(id)
            if exit == .exited(0) { return String(decoding: printed, as: UTF8.self) }
            if printed.isEmpty { printed = Array("status \(exit.code)".utf8) }
        }
        let text = String(decoding: printed.filter { (32..<127).contains($0) }, as: UTF8.self)
        throw CoveyError(.failure, "the shared kernel reports: \(text)")
    }

    private func begin(_ command: KeeperCommand, as id: String, in session: any GuestSession) async throws
        -> any GuestExecStream
    {
        let program = Program(arguments: ["/proc/self/exe", KeeperCommand.argument], standardInput: true)
        let stream = try await session.run(GuestExecRequest(id: id, program: program))
        if stream.inputTaken == 0 { try await stream.write(command.encoded) }
        try await stream.closeInput()
        return stream
    }

    func session() async throws -> any GuestSession {
        try await connecting.run(0) {
            if let open = current.withLock({ $0 }) { return open.session }
            let session = try await guests.connect(to: socket, deadline: Self.limit)
            current.withLock { current in
                let listener = Task {
                    for await _ in session.events {}
                    self.current.withLock { $0 = nil }
                }
                current = (session, listener)
            }
            return session
        }
    }
}
