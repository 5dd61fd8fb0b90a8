internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import HTTPTypes

/// Starts, stops and waits for containers.
enum LifecycleRoutes {
    static let all = [
        Route("POST /containers/*/start", start), Route("POST /containers/*/stop", stop),
        Route("POST /containers/*/restart", restart),
        Route("POST /containers/*/kill", kill), Route("POST /containers/*/pause", pause),
        Route("POST /containers/*/unpause", unpause),
        Route("POST /containers/*/wait", streams: true, wait),
    ]

    private static func start(_ call: Call) async throws {
        let container = try await call.container()
        guard !container.machine.isPaused else {
            throw CoveyError(.conflict, "cannot start a paused container, try unpause instead")
        }
        guard !container.machine.isUp || container.machine.status.exitCode != nil else {
            return try await call.done(.notModified)
        }
        do { try await finishStart(call.client.machines.start(container.vm), call) } catch {
            // The client waits for the removal.
            if container.machine.spec.removeWhenStopped {
                try await call.delete(container.machine, force: true, volumes: true)
            }
            throw error
        }
        try await call.done()
    }

    /// A command that has exited before its VM was ready has been started all the same.
    private static func finishStart(_ start: Mutation<VirtualMachine>, _ call: Call) async throws {
        do { try await call.complete(start) } catch {
            let id = "\(start.subject.metadata.id)"
            let now = try await ifFound { try await call.client.machines.get(id) }
            let code =
                if let now { now.status.exitCode } else {
                    try await ifFound { try await call.client.machines.waitForExit(id) }
                }
            if code == nil { throw error }
        }
    }

    private static func stop(_ call: Call) async throws {
        let container = try await call.container()
        guard container.isActive else { return try await call.done(.notModified) }
        try await call.complete(call.client.machines.stop(container.vm, timeout: timeout(of: container, call)))
        try await call.done()
    }

    private static func restart(_ call: Call) async throws {
        let container = try await call.container()
        var change = MachineChange()
        change.stopTimeout = try timeout(of: container, call)
        if change.stopTimeout != container.machine.spec.stopTimeout {
            _ = try await call.client.machines.update(container.vm, change)
        }
        try await finishStart(call.client.machines.restart(container.vm), call)
        try await call.done()
    }

    /// It is always sent, because a VM keeps the timeout of its last stop.
    private static func timeout(of container: Container, _ call: Call) throws -> Duration {
        guard call["signal"] == nil else {
            throw CoveyError.refusing("a signal for one stop", "use --stop-signal at creation, or docker kill -s")
        }
        return Duration(
            stopSeconds: try call.number("t").map(Int64.init) ?? container.config["StopTimeout"]?.whole ?? 10)
    }

    private static func kill(_ call: Call) async throws {
        let (container, signal) = try await (
            call.container(), parsed(call["signal"] ?? "9", "signal", LinuxSignal.number)
        )
        if !container.isActive { try container.checkRunning() }
        try await call.complete(call.client.machines.kill(container.vm, signal: signal == 9 ? nil : signal))
        try await call.done()
    }

    private static func pause(_ call: Call) async throws {
        let container = try await call.container()
        try container.checkRunning()
        try await call.complete(call.client.machines.pause(container.vm))
        try await call.done()
    }

    private static func unpause(_ call: Call) async throws {
        let container = try await call.container()
        guard container.machine.isPaused else { throw CoveyError(.conflict, "Container \(container.id) is not paused") }
        try await call.complete(call.client.machines.resume(container.vm))
        try await call.done()
    }

    private static func wait(_ call: Call) async throws {
        let condition = try parsed(call["condition"] ?? "not-running", "condition") {
            ["not-running", "next-exit", "removed"].contains($0) ? $0 : nil
        }
        // docker-py waits only after the start, when a container with AutoRemove may be gone.
        guard let before = try await ifFound({ try await call.container().machine }) else {
            guard let id = MachineID(docker: call.name),
                let code = try await ifFound({ try await call.client.machines.waitForExit("\(id)") })
            else {
                throw CoveyError(.notFound, "No such container: \(call.name)")
            }
            return try await call.reply(fields: ["StatusCode": Int(code)])
        }
        // The client starts the container once it has the head.
        try await call.begin()
        let ended = try await call.client.machines.watchUntil(before.metadata.id) { now in
            condition != "removed" && !now.isUp && (condition == "not-running" || before.isUp || now.run != before.run)
        }
        let code =
            if let ended { ended.exitCode } else {
                Int(try await ifFound { try await call.client.machines.waitForExit("\(before.metadata.id)") } ?? 137)
            }
        try await call.emit(.fields(["StatusCode": code]))
        try await call.exchange.endStream()
    }
}
