internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import HTTPTypes

/// Runs more processes in a container.
enum ExecRoutes {
    static let all = [
        Route("POST /containers/*/exec", create), Route("POST /exec/*/start", streams: true, start),
        Route("GET /exec/*/json", inspect),
        Route("POST /exec/*/resize") { try await $0.server.terminals.resize($0.name, $0) },
    ]

    private static func create(_ call: Call) async throws {
        // Linux takes about 2 MiB of arguments, which JSON's escapes make longer.
        let body: Fields = try Fields(json: await call.exchange.content.json(limit: 8 << 20), mostItems: 1 << 17)
        let container: Container = try await call.container()
        try container.checkRunning()
        guard !container.machine.isPaused else {
            throw CoveyError(.conflict, "Container \(call.name) is paused, unpause the container before exec")
        }
        var program = try Program(
            arguments: body.texts("Cmd"), environment: body.texts("Env").variables,
            workingDirectory: body.text("WorkingDir"),
            user: body.text("User"), terminal: body.flag("Tty"), standardInput: body.flag("AttachStdin"))
        program.privileged = try body.flag("Privileged")
        guard !program.arguments.isEmpty else { throw CoveyError(.invalid, "No exec command specified") }
        let exec = try ExecTable.Entry(
            machine: container.machine.metadata.id, program: program, stdout: body.flag("AttachStdout"),
            stderr: body.flag("AttachStderr"),
            size: body.consoleSize, detachKeys: DetachSequence(body.text("DetachKeys")))
        try await call.reply(
            fields: ["Id": call.server.execs.add(exec, cost: JSONValue.object(body.members).encoded().utf8.count)],
            status: .created)
    }

    private static func start(_ call: Call) async throws {
        let (body, table) = (try await call.body(), call.server.execs)
        var wasStarted = false
        let exec = try table.update(call.name) { exec in
            wasStarted = exec.isStarted
            exec.isStarted = true
        }
        // Compose attaches to an exec, which starts it, and then starts it again. dockerd sends its error with status 200.
        guard !wasStarted else {
            if try body.flag("Detach") { throw CoveyError(.conflict, "exec \(call.name) has already been started") }
            return try await call.exchange.send(.ok, text: "exec \(call.name) has already been started\r\n")
        }
        if try body.flag("Detach") {
            _ = try await call.client.execs.run("\(exec.machine)", exec.program, detach: true, id: exec.id) { _ in }
            return try await call.done(.ok)
        }
        _ = try table.update(call.name) { $0.isAttached = true }
        // It may have been dropped from the table by then.
        defer { _ = try? table.update(call.name) { $0.isAttached = false } }
        let session = Session(
            call, OutputFormat(isTerminal: try body.flag("Tty"), stdout: exec.stdout, stderr: exec.stderr))
        let input = Session.Input(closes: true, detachKeys: exec.program.terminal ? exec.detachKeys : nil)
        try await session.run(call.name, input: exec.program.standardInput ? input : nil) { source in
            // The client would show a status code in place of the error's message.
            try await session.stream.open()
            let failure: Guarded<StartFailure> = Guarded(StartFailure(of: exec.program))
            let exit = try await call.client.execs.run(
                "\(exec.machine)", exec.program, size: body.consoleSize ?? exec.size, id: exec.id, source: source
            ) { output in
                for piece in failure.use({ $0.filter(output) }) { try await session.write(piece) }
            }
            let end: (output: ExecOutput?, code: Int32?) = failure.use { $0.finish(code: exit?.code) }
            // The client asks for it as soon as the stream ends.
            table.finish(call.name, exec, code: end.code)
            if let rest = end.output { try await session.write(rest) }
        }
    }

    private static func inspect(_ call: Call) async throws {
        let exec = try call.server.execs.update(call.name) { _ in }
        var (code, isRunning) = (exec.exitCode, false)
        if exec.isStarted, code == nil {
            let record = try await call.client.execs.list("\(exec.machine)").first { $0.id == exec.id }
            // Clients take a missing code for success.
            let latest = try call.server.execs.update(call.name) { _ in }
            isRunning = record?.running ?? (latest.isAttached && latest.exitCode == nil)
            code = record?.exitCode ?? latest.exitCode ?? (isRunning ? nil : 126)
        }
        let program = exec.program
        try await call.reply(fields: [
            "ID": call.name, "ContainerID": exec.machine.docker, "Running": isRunning, "ExitCode": code.map(Int.init),
            "Pid": 0,
            "OpenStdin": program.standardInput, "OpenStdout": exec.stdout, "OpenStderr": exec.stderr,
            "ProcessConfig": JSONValue.fields([
                "entrypoint": program.arguments.first, "arguments": Array(program.arguments.dropFirst()),
                "tty": program.terminal, "user": program.user, "privileged": program.privileged,
            ]),
        ])
    }
}
