internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

// While a sandbox is paused, or on its way there or back, the end of its TTL never deletes it.
extension Sandbox {
    func setTimeout(_ timeout: Duration) async throws {
        var change = MachineChange()
        change.life.expiry = .after(timeout)
        change.life.onExpiry = options.onExpiry
        // The revision keeps a concurrent pause from being overtaken by a TTL that deletes.
        for attempt in 1... {
            let now = try await client.machines.get(vm)
            guard now.spec.wanted == .running else {
                throw CoveyError(.notFound, "sandbox \(id) is paused", remedy: "connect to it first")
            }
            do { _ = try await client.machines.change(vm, change, revision: now.metadata.revision) } catch let error
                as CoveyError where error.code == .conflict && attempt < 10
            { continue }
            return
        }
    }

    func pause(keepsMemory: Bool) async throws {
        try await client.operations.complete(
            keepsMemory
                ? client.machines.suspend(vm, pausesTTL: true)
                : client.machines.stop(vm, timeout: .seconds(2), pausesTTL: true))
    }

    func resume(for timeout: Duration, cold: Bool = false) async throws {
        try await waitUntilPaused()
        try await client.operations.complete(
            client.machines.start(vm, cold: cold, ttl: PendingTTL(timeout, action: options.onExpiry)))
    }

    /// Ends the sleep of a sandbox with `auto_resume`. One of an earlier release has that only in its annotation.
    func wake() async throws {
        guard machine.spec.isAsleep else { return try await resume(for: options.resumedTimeout) }
        try await waitUntilPaused()
        try await client.operations.complete(client.machines.start(vm))
    }

    /// A start would cancel a stop or a suspend that is under way.
    private func waitUntilPaused() async throws {
        guard machine.spec.wanted == .stopped else { return }
        _ = try await client.machines.wait(machine.metadata.id, within: .seconds(300)) {
            $0.spec.wanted != .stopped || $0.status.phase.holdsNothing
        }
    }

    /// Each copy, or why it does not exist.
    func fork(count: Int, as name: String, timeout: Duration) async throws -> [Result<Sandbox, CoveyError>] {
        let asked = try await client.machines.inTurn(machine.metadata.id) {
            try await client.machines.fork(
                vm, count: count > 1 ? count : nil, as: name, ttl: timeout, ttlFromStart: true)
        }
        var failure: CoveyError?
        do { try await client.operations.complete(asked.mutation) } catch let error as CoveyError { failure = error }
        var copies: [Result<Sandbox, CoveyError>] = []
        for name in asked.mutation.subject.spec.fork?.names ?? [] {
            guard let copy = try await Self.find(name, client), copy.isRunning else { continue }
            copies.append(.success(copy))
        }
        let error = failure ?? CoveyError(.failure, "the copy was stopped or deleted")
        if copies.isEmpty { throw error }
        return copies + repeatElement(.failure(error), count: max(count - copies.count, 0))
    }
}
