internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem

/// The streams of a container's command.
enum OutputRoutes {
    static let all = [
        Route("POST /containers/*/attach", streams: true, attach), Route("GET /containers/*/logs", streams: true, logs),
        Route("POST /containers/*/resize") { try await $0.server.terminals.resize($0.container().id, $0) },
    ]

    private static func format(_ call: Call, _ container: Container) -> OutputFormat {
        OutputFormat(isTerminal: container.hasTerminal, stdout: call.flag("stdout"), stderr: call.flag("stderr"))
    }

    private static func attach(_ call: Call) async throws {
        let container = try await call.container()
        let (before, client, session) = (container.machine, call.client, Session(call, format(call, container)))
        let input = Session.Input(
            closes: container.config["StdinOnce"] == .bool(true) && !container.hasTerminal,
            detachKeys: container.hasTerminal ? try DetachSequence(call["detachKeys"]) : nil)
        let hasInput = call.flag("stdin") && before.spec.program?.standardInput == true
        let hasExited = !before.isUp && before.status.lastEnd != nil
        try await session.run(container.id, input: hasInput ? input : nil) { source in
            if hasExited || !call.flag("stream") {
                try await session.stream.open()
                if call.flag("logs") {
                    try await client.execs.logs(container.vm) {
                        try await session.write($0.stream == .stderr ? .stderr($0.bytes) : .stdout($0.bytes))
                    }
                }
                // Until the next start, the output is that of the last run.
                guard call.flag("stream"),
                    try await client.machines.watchUntil(before.metadata.id, until: { $0.run != before.run }) != nil
                else { return }
            }
            let skipsPast = before.isUp && !call.flag("logs")
            let size = container.hasTerminal && !before.isUp ? Fields(container.hostConfig).consoleSize : nil
            _ = try await client.execs.attach(
                container.vm, recent: skipsPast ? 0 : nil, size: size, source: source, output: session.write)
        }
    }

    private static func logs(_ call: Call) async throws {
        let container = try await call.container()
        let (format, since, until) = try (format(call, container), call.time("since"), call.time("until"))
        guard format.stdout || format.stderr else {
            throw CoveyError(.invalid, "Bad parameters: you must choose at least one stream")
        }
        let tail = call["tail"].flatMap { Int($0) }.flatMap { $0 < 0 ? nil : min($0, 1_000_000) }
        let follows = call.flag("follow") && container.isActive && until.map { $0 > wallClockTime() } != false
        // Docker's times have nine decimals.
        let stamper = Guarded(LogStamper { "\($0)".dropLast() + "000000Z" })
        try await run(until: follows ? until : nil) {
            if follows { try await call.begin(format.type) }
            try await call.client.execs.logs(container.vm, follow: follows, since: since, tail: tail) { chunk in
                if let until, let time = chunk.time, time > until { return }
                // Clients take a frame for a line.
                let lines = call.flag("timestamps") ? stamper.use { $0.stamp(chunk) } : chunk.lines
                try await call.exchange.stream(
                    lines.flatMap { format.encode($0, from: chunk.stream) }, type: format.type)
            }
        }
        try await call.begin(format.type)
        try await call.exchange.endStream()
    }
}

/// Runs `body`, and ends it without an error at a time.
func run(until end: Timestamp?, _ body: @escaping @Sendable () async throws -> Void) async throws {
    guard let end else { return try await body() }
    // The client chooses the time; the cap keeps a distant one from overflowing the clock.
    try await untilFirst(body) { try await Task.sleep(for: min(end.since(wallClockTime()), .seconds(1 << 30))) }
}
