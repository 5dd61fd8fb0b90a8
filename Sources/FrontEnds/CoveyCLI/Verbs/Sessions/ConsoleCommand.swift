internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc
internal import Synchronization

/// `covey console`.
struct ConsoleCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "console", abstract: "Attach to a VM's serial console.",
        discussion: """
            The console works during boot and does not need the guest agent. Any number of clients can watch, but only \
            one has write access: the first to attach, or the last to use --take. Press the escape key to detach.

            If standard input is not a terminal, the command streams the console's output and forwards standard input.

            Example: covey console web
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(name: .customLong("read-only"), help: "Attach without write access.")
    var readOnly = false

    @Flag(help: "Take write access from the current writer.")
    var take = false

    @Option(help: "Key that detaches from the console.")
    var escape = DetachKeys.escape

    @Option(help: "Amount of earlier output to replay, such as 64K.")
    var recent: ByteCount?

    @Argument(help: "The VM.")
    var vm: String

    func validate() throws {
        if readOnly && take { throw ValidationError("--read-only cannot be used with --take") }
    }

    func perform() async throws -> Int32 {
        let streams = try StandardStreams()
        return try await global.connect { client in
            // Says at once that there is no such machine, before the terminal is taken.
            let machine = try await client.machines.get(vm).metadata.name
            guard Standard.isTerminal(STDIN_FILENO) else { return try await plain(client, streams) }
            Standard.error("covey: attached to the console of \(machine); press \(escape.text) to detach\n")
            let session = try TerminalSession(escape, streams)
            do {
                let code = try await raw(client, session)
                session.end(undoing: true)
                if code == nil { Standard.error("\ncovey: \(machine) has stopped\n") } else { Standard.error("\n") }
                return code ?? 0
            } catch {
                session.end(undoing: true)
                throw error
            }
        }
    }

    /// `root at host (pid 12)`.
    private var who: String {
        let name = ProcessEnvironment["USER"] ?? ProcessEnvironment["LOGNAME"] ?? "uid \(getuid())"
        return "\(name) (process \(getpid()))"
    }

    /// What was said before, without what a terminal would answer.
    private final class Replay: Sendable {
        private let filter = Mutex<ReplayFilter?>(ReplayFilter())

        var isUnderWay: Bool { filter.withLock { $0 != nil } }
        func pass(_ bytes: [UInt8]) -> [UInt8] { filter.withLock { $0?.pass(bytes) ?? bytes } }
        func end() { filter.withLock { $0 = nil } }
    }

    /// Returns nil where the machine has ended.
    private func raw(_ client: CoveyClient, _ session: TerminalSession) async throws -> Int32? {
        let (typed, type) = AsyncStream<[UInt8]>.makeStream()
        let replay = Replay()
        return try await withThrowingTaskGroup(of: Int32??.self) { group in
            group.addTask {
                try await client.streams.console(
                    vm, readOnly: readOnly, take: take, recent: recent?.bytes, who: who, input: typed
                ) { output in
                    switch output {
                    case .seat(let seat):
                        try await session.write(Array(told(seat, isFirst: replay.isUnderWay).utf8))
                    case .data(let bytes): try await session.write(replay.pass(bytes))
                    case .caughtUp: replay.end()
                    }
                }
                return .some(nil)
            }
            group.addTask {
                while true { type.yield(try await session.read()) }
            }
            group.addTask {
                try await session.hear()
                return nil
            }
            group.addTask {
                for await why in session.leaving { return .some(why == .keys ? 0 : ErrorCode.cancelled.exitCode) }
                return nil
            }
            defer {
                type.finish()
                group.cancelAll()
            }
            while let end = try await group.next() {
                if let end { return end }
            }
            return nil
        }
    }

    /// What is said of who writes; the first time only where it is not this client.
    private func told(_ seat: ConsoleSeat, isFirst: Bool) -> String {
        if seat.writes { return isFirst ? "" : "\r\ncovey: you have write access\r\n" }
        if readOnly { return "" }
        guard let writer = seat.writer else {
            return "\r\ncovey: the writer has detached; get write access with covey console --take \(vm)\r\n"
        }
        return "\r\ncovey: read-only: \(TerminalText.line(writer)) has write access (use --take to take over)\r\n"
    }

    /// Without a terminal.
    private func plain(_ client: CoveyClient, _ streams: StandardStreams) async throws -> Int32 {
        let (typed, type) = AsyncStream<[UInt8]>.makeStream()
        let caught = SignalStream([SIGINT, SIGTERM, SIGHUP])
        defer { caught.stop() }
        return try await withThrowingTaskGroup(of: Int32?.self) { group in
            group.addTask {
                try await client.streams.console(
                    vm, readOnly: readOnly, take: take, recent: recent?.bytes, who: who, input: typed
                ) { output in
                    switch output {
                    case .seat(let seat):
                        if !seat.writes, !readOnly, let writer = seat.writer {
                            Standard.error("covey: read-only: \(writer) has write access (use --take to take over)\n")
                        }
                    case .data(let bytes): try await streams.write(STDOUT_FILENO, bytes)
                    case .caughtUp: break
                    }
                }
                return 0
            }
            group.addTask {
                guard !readOnly else { return nil }
                while let bytes = try await streams.read() { type.yield(bytes) }
                return nil
            }
            group.addTask {
                for await _ in caught.signals { return ErrorCode.cancelled.exitCode }
                return nil
            }
            defer {
                type.finish()
                group.cancelAll()
            }
            while let end = try await group.next() {
                if let end { return end }
            }
            return 0
        }
    }
}
