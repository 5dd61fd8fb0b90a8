internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

extension MachineRun {
    /// The VM options that a claim can set. Errors: a usage error for any other.
    func claim(commandExec: String?) throws -> PoolClaim {
        var claim = PoolClaim(removeWhenStopped: rm)
        claim.commandExec = commandExec
        claim.secrets.added = request.runtimeOptions.secrets
        (claim.labels, claim.environment) = (request.labels, request.environment)
        (claim.ttl, claim.egress) = (request.ttl, request.egress)
        let others = [
            ("--file", !files.isEmpty), ("--user-data", userData != nil), ("--wait", wait != nil),
            ("--dry-run", dryRun),
        ]
        do throws(CoveyError) {
            try RunMethod.pool.check(request)
            if let (flag, _) = others.first(where: \.1) { throw RunMethod.poolRefusal(of: flag) }
        } catch { throw ValidationError(error.message) }
        return claim
    }

    /// Claims a VM from a pool, and runs the command in it.
    func performInPool(_ pool: String) async throws -> Int32 {
        let (arguments, exec) = (try process.arguments(command, image: nil, terminal: tty), CoveyClient.requestID())
        let claim = try claim(commandExec: arguments.isEmpty ? nil : exec)
        return try await global.connect { client in
            let program = Program(
                arguments: arguments, environment: tty ? Self.terminalEnvironment : [:], terminal: tty,
                standardInput: interactive)
            guard !detach, !arguments.isEmpty else {
                return try await makeEach { name in
                    try await take(from: pool, as: name, claim, client)
                } finish: { taken in
                    let id = try await waitUntilResumed(client, taken)
                    // Read first: with --rm the VM may be gone as soon as its command has started.
                    let printsRecord = [.json, .yaml].contains(global.printed.format)
                    let now = printsRecord ? try await client.machines.get(id) : taken.subject
                    do {
                        if !arguments.isEmpty {
                            _ = try await client.execs.run(id, program, detach: true, id: exec) { _ in }
                        }
                    } catch {
                        try await cleanUp(client, id)
                        throw error
                    }
                    try global.printed.mutated(now, name: taken.subject.metadata.name)
                } leave: { taken in
                    try await leave(client, taken)
                }
            }
            let taken = try await take(from: pool, as: request.name, claim, client)
            let id = try await waitUntilResumed(client, taken)
            let ran: (code: Int32, goesOn: Bool)
            do {
                ran = try await client.relay(program, in: id, detachKeys, id: exec)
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

    /// Errors: ``ErrorCode/unsupported`` if the daemon is too old for the claim's options; the VM is then deleted.
    private func take(
        from pool: String, as name: String?, _ claim: PoolClaim, _ client: CoveyClient
    ) async throws -> Mutation<VirtualMachine> {
        let taken = try await client.pools.take(from: pool, as: name, claim)
        if claim.isApplied(to: taken.subject) { return taken }
        _ = try await client.machines.delete(taken.subject.metadata.id.description, force: true)
        throw CoveyError(
            .unsupported,
            "the daemon is too old to apply --label, --env, --secret, --ttl or --egress to a VM from a pool",
            remedy: "upgrade the daemon, or omit these options")
    }

    /// Returns the VM's id.
    private func waitUntilResumed(_ client: CoveyClient, _ taken: Mutation<VirtualMachine>) async throws -> String {
        let id = taken.subject.metadata.id.description
        do {
            try await client.finishShowing(taken.operation, quiet: true, limit: timeout)
        } catch {
            try await cleanUp(client, id)
            throw error
        }
        return id
    }
}

extension PoolClaim {
    /// False if the daemon ignored options that it does not know.
    func isApplied(to machine: VirtualMachine) -> Bool {
        labels.allSatisfy { machine.metadata.labels[$0.key] == $0.value }
            && environment.allSatisfy { machine.spec.environment[$0.key] == $0.value }
            && secrets.added.allSatisfy(machine.spec.secrets.contains)
            && (ttl == nil || machine.spec.expiresAt != nil) && (egress == nil || machine.spec.egress == egress)
    }
}
