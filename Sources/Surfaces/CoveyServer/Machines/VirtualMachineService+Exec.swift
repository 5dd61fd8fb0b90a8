package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
package import GRPCCore

extension VirtualMachineService {
    package func exec(
        request: RPCAsyncSequence<Covey_V1_ExecRequest, any Error>, response: RPCWriter<Covey_V1_ExecResponse>,
        context call: ServerContext
    ) async throws {
        let reader = RequestReader(request)
        guard case .start(let start) = try await reader.first().request else {
            throw CoveyError(.invalid, "an exec stream must begin with a start message")
        }
        let program = Program(start.program)
        var absolute = program
        if start.login {
            absolute.workingDirectory = program.workingDirectory.map { $0.hasPrefix("/") ? $0 : "/" + $0 }
        }
        try context.validation.check(absolute, longest: 2 << 20)
        var command = ExecCommand(
            id: context.requestID(start.requestID), program: program, detach: start.detach,
            size: start.hasSize ? try TerminalSize(start.size) : nil)
        command.options = try ExecOptions(start)
        let machine = try await running(try await machine(start.tenant, start.name))
        command.program.workingDirectory = program.workingDirectory ?? machine.workspaceDirectory
        if command.options != ExecOptions(), machine.status.node != context.settings.node {
            try await context.repositories.nodes.require(.sandboxes)
        }
        let input = ExecInputs {
            guard let message = try await reader.next() else { return nil }
            guard case .input(let input) = message.request else {
                throw CoveyError(.invalid, "expected an input message in an exec stream")
            }
            return try ExecInput(input)
        }
        try await context.gateway.exec(on: machine.boundNode(), machine, command, input: input) { output in
            try await response.write(Covey_V1_ExecResponse(output))
        }
    }

    package func attach(
        request: RPCAsyncSequence<Covey_V1_AttachRequest, any Error>, response: RPCWriter<Covey_V1_ExecResponse>,
        context call: ServerContext
    ) async throws {
        let reader = RequestReader(request)
        guard case .start(let start) = try await reader.first().request else {
            throw CoveyError(.invalid, "an attach stream must begin with a start message")
        }
        let command = AttachCommand(
            exec: start.exec.isEmpty ? ExecRecord.main : start.exec,
            stdoutOffset: start.hasStdoutOffset ? max(0, start.stdoutOffset) : nil,
            stderrOffset: start.hasStderrOffset ? max(0, start.stderrOffset) : nil,
            size: start.hasSize ? try TerminalSize(start.size) : nil,
            recent: start.hasRecent ? max(0, start.recent) : nil)
        let machine = try await placed(try await machine(start.tenant, start.name))
        let input = ExecInputs {
            guard let message = try await reader.next() else { return nil }
            guard case .input(let input) = message.request else {
                throw CoveyError(.invalid, "expected an input message in an attach stream")
            }
            return try ExecInput(input)
        }
        try await context.gateway.attach(on: machine.boundNode(), machine, command, input: input) { output in
            try await response.write(Covey_V1_ExecResponse(output))
        }
    }

    package func listExecs(
        request: Covey_V1_ListExecsRequest, context call: ServerContext
    ) async throws -> Covey_V1_ListExecsResponse {
        let machine = try await machine(request.tenant, request.name)
        let node = try machine.boundNode()
        let execs = try await context.bounded("listing the processes of vm \(machine.metadata.name)") { gateway in
            try await gateway.execs(on: node, machine)
        }
        var response = Covey_V1_ListExecsResponse()
        response.items = execs.map { Covey_V1_Exec($0) }
        return response
    }

    package func writeExec(request: Covey_V1_WriteExecRequest, context call: ServerContext) async throws
        -> Covey_V1_WriteExecResponse
    {
        let input = try ExecInput(request.input)
        let machine = try await running(try await machine(request.tenant, request.name))
        try await withDeadline(.seconds(600), "waiting for exec \(request.exec) to read its input") {
            try await context.gateway.write(on: machine.boundNode(), machine, exec: request.exec, input)
        }
        return .init()
    }

    package func signalExec(
        request: Covey_V1_SignalExecRequest, context call: ServerContext
    ) async throws -> Covey_V1_SignalExecResponse {
        let number = request.hasSignal ? request.signal : nil
        if let number, !(1...64).contains(number) {
            throw CoveyError(.invalid, "unknown signal \(number)", remedy: "signals are 1 to 64")
        }
        guard !request.exec.isEmpty else { throw CoveyError(.invalid, "the request does not specify an exec") }
        let machine = try await machine(request.tenant, request.name)
        let node = try machine.boundNode()
        let exec = request.exec
        try await context.bounded("signalling exec \(exec) of vm \(machine.metadata.name)") { gateway in
            let known = try await gateway.execs(on: node, machine).first { $0.id == exec }
            guard let known else {
                throw CoveyError.notFound("exec", exec, remedy: "covey exec ls \(machine.metadata.name) lists them")
            }
            guard known.running else { throw CoveyError(.conflict, "exec \(exec) has exited") }
            // A shell with a terminal ignores SIGTERM, and takes a hang-up for its end.
            let signal = number ?? (known.terminal ? 1 : 15)
            try await gateway.signal(on: node, machine, exec: exec, signal: signal)
        }
        return Covey_V1_SignalExecResponse()
    }

    package func logs(
        request: Covey_V1_LogsRequest, response: RPCWriter<Covey_V1_LogsResponse>, context call: ServerContext
    ) async throws {
        let found = try await machine(request.tenant, request.name)
        var machine = request.follow ? try await placed(found) : found
        if machine.spec.program == nil, let id = machine.spec.imageID,
            let image = try await ifFound({ try await context.repositories.images.get(id) })
        {
            machine.spec.program = machine.spec.mainProgram(in: image.status.configuration)
        }
        let source: LogQuery.Source
        if request.console {
            source = .console
        } else if request.hasExec {
            source = .exec(request.exec)
        } else {
            source = machine.spec.program == nil ? .console : .exec(ExecRecord.main)
        }
        let query = LogQuery(
            source, follow: request.follow, since: request.hasSince ? try Timestamp(request.since) : nil,
            tail: request.hasTail ? try tail(request.tail) : nil)
        try await context.gateway.logs(on: machine.boundNode(), machine, query) { chunk in
            try await response.write(Covey_V1_LogsResponse(chunk))
        }
    }

    private func tail(_ count: Int64) throws(CoveyError) -> Int {
        guard (0...1_000_000).contains(count) else {
            throw CoveyError(.invalid, "a tail of \(count) lines is out of range", remedy: "use 0 to 1000000")
        }
        return Int(count)
    }

    /// Waits for a VM that is starting. Errors: ``ErrorCode/conflict`` for one that is not.
    func running(_ machine: VirtualMachine) async throws -> VirtualMachine {
        try await context.wait(for: machine, until: isRunning)
    }

    /// Waits until a VM that is to run has a node.
    private func placed(_ machine: VirtualMachine) async throws -> VirtualMachine {
        try await context.wait(for: machine) { $0.status.node != nil || $0.spec.wanted == .stopped }
    }

    /// Whether it runs, or its node will wake it; false while it is on its way up.
    private func isRunning(_ machine: VirtualMachine) throws -> Bool {
        if machine.isDormant { return true }
        let name = machine.metadata.name
        let phase = machine.status.phase
        switch phase {
        case .running: return true
        case .pending, .scheduled, .preparing, .starting, .unknown:
            if machine.spec.wanted == .running { return false }
        case .paused, .stopping, .stopped, .failed, .deleting: break
        }
        throw CoveyError(
            .conflict, "vm \(name) is \(phase.rawValue)", remedy: machine.notRunningRemedy,
            resource: ResourceReference("vm", name))
    }
}
