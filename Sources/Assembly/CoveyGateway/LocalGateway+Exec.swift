internal import CoveyGuestProtocol
package import CoveyModel
internal import CoveyNode
package import CoveyServer
internal import Logging

extension LocalGateway {
    package func exec(
        on node: NodeID, _ machine: VirtualMachine, _ command: ExecCommand, input: ExecInputs,
        output: @escaping @Sendable (ExecOutput) async throws -> Void
    ) async throws {
        try await check(node, machine)
        let id = machine.metadata.id
        try await agent.holding(id, exec: command.id) {
            try await run(command, in: machine, input: input, output: output)
        }
    }

    private func run(
        _ command: ExecCommand, in machine: VirtualMachine, input: ExecInputs,
        output: @escaping @Sendable (ExecOutput) async throws -> Void
    ) async throws {
        let id = machine.metadata.id
        let size = command.size.map { guestSize($0) } ?? GuestTerminalSize()
        var request = GuestExecRequest(
            id: command.id, program: command.program, terminalSize: size,
            overflow: command.detach ? .blockWhileAttached : .block)
        (request.timeout, request.isLogin) = (command.options.timeout, command.options.isLogin)
        request.isCommand = machine.spec.commandExec == command.id
        // A process with a terminal is a session: it outlives the client, who comes back with attach.
        let hangsUp = !command.detach && !command.program.terminal
        var started: ExecChannel?
        do {
            let channel = try await agent.whileAwake(machine) { try await agent.exec(id, request) }
            started = channel
            try await output(.started(command.id, pid: channel.pid))
            if command.detach, !command.options.follows { return }
            try await agent.visits.during(id) {
                try await ExecRelay(channel: channel).run(
                    input: input, hangUp: hangsUp, skip: (0, 0), isStrict: true, output: output)
            }
        } catch {
            // A client without input attaches again if the guest was unreachable for a moment.
            let isOutage = (error as? CoveyError)?.code == .unavailable && !Task.isCancelled
            let mayResume = Caller.mayResume() || isOutage && !command.program.standardInput
            // A start that was cancelled may have reached the guest.
            if hangsUp, !mayResume, started != nil || Task.isCancelled { await hangUp(command.id, started, in: id) }
            throw error
        }
        try await agent.discard(id, exec: command.id)
    }

    package func write(on node: NodeID, _ machine: VirtualMachine, exec: String, _ input: ExecInput) async throws {
        try await check(node, machine)
        try await agent.checkAwake(machine.metadata.id)
        try await agent.whileAwake(machine) { try await agent.channel(machine.metadata.id, exec).send(input) }
    }

    package func attach(
        on node: NodeID, _ machine: VirtualMachine, _ command: AttachCommand, input: ExecInputs,
        output: @escaping @Sendable (ExecOutput) async throws -> Void
    ) async throws {
        try await check(node, machine)
        // A terminal would show nothing, and say nothing of why.
        if command.size != nil { try await agent.checkAwake(machine.metadata.id) }
        let channel = try await agent.channel(machine.metadata.id, command.exec)
        try await output(.started(command.exec, pid: channel.pid))
        var skip = (command.stdoutOffset ?? 0, command.stderrOffset ?? 0)
        var caughtUp: (Int64, Int64)?
        if let recent = command.recent, channel.hasBegun {
            let recorded = try await channel.recorded()
            skip = (max(skip.0, recorded.output - recent), max(skip.1, recorded.error - recent))
            caughtUp = (recorded.output, recorded.error)
        } else if command.recent != nil {
            caughtUp = (0, 0)
        }
        let size = command.size
        let redraws = command.recent != nil
        let sizing = Task { if let size { try await show(channel, at: guestSize(size), redraws: redraws) } }
        defer { sizing.cancel() }
        let ordered = ExecInputs {
            guard let item = try await input.makeAsyncIterator().next() else { return nil }
            guard case .resize = item else { return item }
            // The initial size must not overwrite a later one.
            _ = await withTaskCancellationHandler {
                await sizing.result
            } onCancel: {
                sizing.cancel()
            }
            return item
        }
        let isStrict = command.recent == nil && (command.stdoutOffset != nil || command.stderrOffset != nil)
        try await agent.visiting(machine) {
            try await ExecRelay(channel: channel).run(
                input: ordered, hangUp: false, skip: skip, isStrict: isStrict, caughtUp: caughtUp,
                output: output)
        }
    }

    /// Sends SIGHUP to a process whose caller is gone, and ends its input. `channel` is nil if its start was cut short.
    private func hangUp(_ exec: String, _ channel: ExecChannel?, in machine: MachineID) async {
        guard channel?.exitCode == nil else { return }
        // In a task of its own, awaited here, since the caller's may have been cancelled.
        await Task {
            do {
                guard let channel else { return try await agent.signal(machine, exec: exec, 1) }
                try await channel.signal(1)
                try await channel.closeInput()
            } catch {
                agent.node.logger.debug("cannot hang up an exec", metadata: ["exec": "\(exec)", "error": "\(error)"])
            }
        }.value
    }

    /// Sets a terminal's size. A redraw needs a change of size, because the kernel sends no SIGWINCH otherwise.
    private func show(_ channel: ExecChannel, at size: GuestTerminalSize, redraws: Bool) async throws {
        if redraws, channel.hasBegun, channel.exitCode == nil, size.rows > 1 {
            try await channel.resize(GuestTerminalSize(rows: size.rows - 1, columns: size.columns))
            // A process reads the size some time after the signal, and no event says when.
            try await agent.node.clock.sleep(.milliseconds(100))
        }
        try await channel.resize(size)
    }
}

/// A size as the guest protocol writes it.
func guestSize(_ size: TerminalSize) -> GuestTerminalSize {
    GuestTerminalSize(rows: UInt16(clamping: size.rows), columns: UInt16(clamping: size.columns))
}
