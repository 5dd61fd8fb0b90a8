internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

extension RunCommand {
    /// The VM options that a claim can set. Errors: a usage error for any other.
    private func claim() throws -> PoolClaim {
        let asked = try machine.request(image: "", program: nil)
        var claim = PoolClaim(removeWhenStopped: rm)
        (claim.labels, claim.environment) = (asked.labels, asked.environment)
        (claim.ttl, claim.egress) = (asked.ttl, asked.egress)
        var allowed = MachineRequest(image: "")
        (allowed.name, allowed.labels, allowed.environment) = (asked.name, asked.labels, asked.environment)
        (allowed.ttl, allowed.egress) = (asked.ttl, asked.egress)
        guard asked == allowed, machine.storage.file.isEmpty, machine.storage.userData == nil, machine.wait == nil,
            !dryRun
        else {
            throw ValidationError(
                "a pool's VMs are configured by its snapshot: the only VM options allowed with --pool are "
                    + "--name, --label, --env, --env-file, --ttl, --egress and --timeout")
        }
        return claim
    }

    /// Claims a VM from a pool, and runs the command in it.
    func performInPool(_ pool: String) async throws -> Int32 {
        let claim = try claim()
        let arguments = try process.arguments(command, image: nil, terminal: tty)
        return try await global.connect { client in
            let program = Program(
                arguments: arguments, environment: tty ? RunCommand.terminalEnvironment : [:], terminal: tty,
                standardInput: interactive)
            guard !detach, !arguments.isEmpty else {
                return try await makeEach { name in
                    try await client.takeMachine(from: pool, as: name, claim)
                } finish: { taken in
                    let id = try await goOn(client, taken)
                    if !arguments.isEmpty {
                        _ = try await client.exec(id, program, detach: true, id: CoveyClient.requestID()) { _ in }
                    }
                    let printsRecord = [.json, .yaml].contains(global.printed.format)
                    let now = printsRecord ? try await client.machine(id) : taken.subject
                    try global.printed.mutated(now, name: taken.subject.metadata.name)
                } leave: { taken in
                    try await leave(client, taken)
                }
            }
            let taken = try await client.takeMachine(from: pool, as: machine.name, claim)
            let id = try await goOn(client, taken)
            let ran: (code: Int32, goesOn: Bool)
            do {
                ran = try await client.relay(program, in: id, detachKeys)
            } catch {
                try await cleanUp(client, id)
                throw error
            }
            if rm && !ran.goesOn {
                try await cleanUp(client, id)
            }
            return ran.code
        }
    }

    /// Waits until a machine that was taken goes on. Returns its id.
    private func goOn(_ client: CoveyClient, _ taken: Mutation<VirtualMachine>) async throws -> String {
        let id = taken.subject.metadata.id.description
        do {
            try await client.finishShowing(taken.operation, quiet: true, limit: machine.timeout?.duration)
        } catch {
            try await cleanUp(client, id)
            throw error
        }
        return id
    }
}
