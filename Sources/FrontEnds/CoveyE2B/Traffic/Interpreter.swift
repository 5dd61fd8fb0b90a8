internal import CSandboxPrograms
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import HTTPTypes

/// The code interpreter: a server for Jupyter kernels, which the first request starts in the sandbox.
struct Interpreter: Sendable {
    /// Ends the id of the server's exec.
    static let execSuffix = "-interpreter"
    private static let type = "application/json"

    let sandbox: Sandbox
    let exchange: HTTPExchange

    func respond() async throws {
        // A server from a snapshot or a fork has the environment of another sandbox.
        let environment = sandbox.machine.spec.environment.merging(sandbox.variables) { $1 }
        let request = try await JSONValue.object(Fields(json: exchange.content.json()).members)
        let body = Array(try request.with(["sandbox_env": environment]).encoded().utf8)
        do { return try await relay(body) } catch let error as CoveyError
            where error.resource?.kind == "endpoint"
        { try await start() }
        try await relay(body)
    }

    /// This may be the console's origin, so none of the guest's headers is passed on.
    private func relay(_ body: [UInt8]) async throws {
        try await sandbox.client.streams.withConnection(sandbox.vm, .port(E2BServer.interpreterPort)) { connection in
            let request = try await OutgoingRequest(
                exchange.head.method.rawValue, exchange.head.path ?? "/",
                headers: [("Content-Length", "\(body.count)")], to: connection.write)
            try await request.send(body)
            var response = try await withDeadline(.seconds(600), "waiting for the interpreter") {
                try await request.response(from: connection.read)
            }
            try await exchange.begin(
                .init(code: [200, 400, 404].contains(response.status) ? response.status : 500), type: Self.type)
            while let part = try await response.next() { try await exchange.stream(part, type: Self.type) }
            try await exchange.endStream()
        }
    }

    private func start() async throws {
        let program = Program(
            arguments: [
                "python3", "-c", String(cString: covey_interpreter_server), String(cString: covey_interpreter_kernel),
            ], environment: sandbox.variables, user: sandbox.machine.spec.sandboxUser)
        let (complaint, isListening, changes) = (Guarded([UInt8]()), Guarded(false), Signal())
        try await untilFirst {
            _ = try await changes.wait(.seconds(300), "starting the interpreter") {
                isListening.use { $0 ? true : nil }
            }
        } or: {
            _ = try await sandbox.client.execs.run(
                sandbox.vm, program, detach: true, options: ExecOptions(follows: true, isLogin: true),
                id: CoveyClient.requestID() + Self.execSuffix
            ) { output in
                if case .stderr(let bytes) = output { complaint.use { $0 = ($0 + bytes).suffix(1024) } }
                guard case .stdout = output else { return }
                isListening.use { $0 = true }
                changes.notify()
            }
        }
        guard !isListening.use({ $0 }) else { return }
        let reason = String(decoding: complaint.use { $0 }.split(separator: 10).last ?? [], as: UTF8.self)
        throw CoveyError(
            .unsupported, "the interpreter did not start: \(reason)",
            remedy: "use a template with python3 and ipykernel")
    }
}
