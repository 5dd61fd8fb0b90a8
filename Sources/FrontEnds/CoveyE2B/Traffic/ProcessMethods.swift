internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials
internal import NIOCore

/// The service `process.Process`. A process is a detached exec.
struct ProcessMethods: Sendable {
    private static let keepalive: JSONValue = ["event": ["keepalive": [:]]]

    let sandbox: Sandbox
    let user: String?
    let call: ConnectCall

    private var execs: ExecClient { sandbox.client.execs }

    func respond() async throws {
        if call.method == "StreamInput" { return try await streamInput() }
        let request = try await call.request()
        switch call.method {
        case "Start": return try await start(request)
        case "Connect": return try await connect(find(request))
        case "List": return try await call.reply(.fields(["processes": running().map(json)]))
        case "SendInput": try await send(request, to: find(request))
        case "CloseStdin": try await write(.end, to: find(request))
        case "Update": if let size = try size(request) { try await write(.resize(size), to: find(request)) }
        case "SendSignal":
            guard
                let number = try request.text("signal").flatMap({
                    LinuxSignal.number(String($0.trimmingPrefix("SIGNAL_")))
                })
            else { throw CoveyError(.invalid, "the signal is not known") }
            try await write(.signal(number), to: find(request))
        default:
            throw CoveyError.refusing(
                "the method \(call.method)", "use a version of the SDK that docs/HOWTO-sandboxes.md names")
        }
        try await call.reply()
    }

    private func start(_ request: Fields) async throws {
        try request.allow("process", "pty", "stdin")
        let (process, size) = (try request.object("process"), try size(request))
        let program = try Program(
            arguments: [process.text("cmd") ?? ""] + process.texts("args"),
            environment: sandbox.variables.merging(process.pairs("envs")) { $1 },
            workingDirectory: process.text("cwd"), user: user, terminal: size != nil,
            standardInput: size != nil || request.flag("stdin", default: true))
        let options = ExecOptions(timeout: call.timeout, follows: true, isLogin: true)
        let hasStarted = Guarded(false)
        try await call.stream(keepalive: Self.keepalive) {
            _ = try await execs.run(sandbox.vm, program, detach: true, size: size, options: options) { output in
                switch output {
                case .started(_, let pid?):
                    hasStarted.use { $0 = true }
                    try await report("start", .fields(["pid": Int(pid)]))
                case .stderr(let reason) where !hasStarted.use({ $0 }):
                    throw CoveyError(
                        .invalid, String(decoding: reason.dropFirst("covey: ".count).dropLast(), as: UTF8.self))
                case .exited(let exit) where exit.timedOut:
                    throw CoveyError(.deadline, "the command timed out")
                default: try await report(output, terminal: program.terminal)
                }
            }
        }
    }

    private func connect(_ exec: ExecRecord) async throws {
        try await call.stream(keepalive: Self.keepalive) {
            _ = try await execs.attach(sandbox.vm, exec: exec.id, recent: 0) { output in
                if output == .caughtUp { try await report("start", .fields(["pid": Int(exec.pid ?? 0)])) }
                try await report(output, terminal: exec.terminal)
            }
        }
    }

    private func report(_ output: ExecOutput, terminal: Bool) async throws {
        switch output {
        case .started, .caughtUp: break
        case .stdout(let bytes):
            try await report("data", [terminal ? "pty" : "stdout": .string(Data(bytes).base64EncodedString())])
        case .stderr(let bytes):
            try await report("data", [terminal ? "pty" : "stderr": .string(Data(bytes).base64EncodedString())])
        case .exited(let exit):
            if exit.signal != nil, try await Sandbox.find(sandbox.id, sandbox.client)?.isRunning != true {
                throw CoveyError(.cancelled, "the sandbox has stopped")
            }
            let status = exit.signal.map { "signal: \($0)" } ?? "exit status \(exit.code)"
            try await report(
                "end",
                .fields([
                    "exitCode": exit.signal == nil ? Int(exit.code) : -1, "exited": exit.signal == nil,
                    "status": status, "error": (exit.code == 0 ? nil : status) as String?,
                ]))
        }
    }

    private func report(_ kind: String, _ value: JSONValue) async throws {
        try await call.send(["event": [kind: value]])
    }

    private func streamInput() async throws {
        let exec = try await find(call.next()?.object("start") ?? Fields(nil))
        while let message = try await call.next(patience: .hours(24)) {
            try await send(message.object("data"), to: exec)
        }
        try await call.reply()
    }

    private func send(_ request: Fields, to exec: ExecRecord) async throws {
        let input = try request.object("input")
        guard exec.standardInput != false else {
            throw CoveyError(.invalid, "the process has no standard input", remedy: "start it with stdin=True")
        }
        guard let data = try Data(base64Encoded: input.text("stdin") ?? input.text("pty") ?? "") else {
            throw CoveyError(.invalid, "the input is not base64")
        }
        if !data.isEmpty { try await write(.standardInput(Array(data)), to: exec) }
    }

    private func write(_ input: ExecInput, to exec: ExecRecord) async throws {
        do { try await execs.write(sandbox.vm, exec: exec.id, input) } catch let error as CoveyError
            where error.code == .conflict
        {
            throw CoveyError(.notFound, error.message)
        }
    }

    private func running() async throws -> [ExecRecord] {
        try await execs.list(sandbox.vm).filter {
            $0.running && $0.id != ExecRecord.main && !$0.id.hasSuffix(Interpreter.execSuffix)
        }
    }

    private func find(_ request: Fields) async throws -> ExecRecord {
        let selector = try request.object("process")
        try selector.allow("pid")
        let pid = try selector.number("pid") ?? 0
        guard let exec = try await running().first(where: { $0.pid.map(Int64.init) == pid }) else {
            throw CoveyError.notFound("process", "\(pid)")
        }
        return exec
    }

    private func size(_ request: Fields) throws -> TerminalSize? {
        guard request.members["pty"] != nil else { return nil }
        let size = try request.object("pty").object("size")
        return try TerminalSize(columns: Int(size.positive("cols") ?? 80), rows: Int(size.positive("rows") ?? 24))
    }

    private func json(_ exec: ExecRecord) -> JSONValue {
        let config = JSONValue.fields([
            "cmd": exec.arguments.first, "args": Array(exec.arguments.dropFirst()), "cwd": exec.workingDirectory,
        ])
        return .fields(["pid": Int(exec.pid ?? 0), "config": config])
    }
}
