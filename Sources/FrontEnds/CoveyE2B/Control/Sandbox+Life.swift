internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

// While a sandbox is paused, or on its way there or back, the end of its TTL never deletes it.
extension Sandbox {
    /// The TTL until a VM runs, which deletes it if this daemon dies meanwhile.
    static func provisional(_ timeout: Duration) -> Duration { max(timeout, .seconds(120)) }

    func setTimeout(_ timeout: Duration) async throws { try await expire(after: timeout, options.onExpiry) }

    /// Counts the timeout of a new sandbox from now, unless that is within a second of its TTL.
    func begin(_ timeout: Duration) async throws {
        let left = machine.spec.expiresAt?.since(wallClockTime()) ?? .zero
        if left > timeout || left < timeout - .seconds(1) { try await setTimeout(timeout) }
    }

    func pause(keepsMemory: Bool) async throws {
        try await expire(after: nil, keepsMemory ? .suspend : .stop)
        do {
            try await client.operations.complete(
                keepsMemory ? client.machines.suspend(vm) : client.machines.stop(vm, timeout: .seconds(2)))
        } catch {
            if let now = try await Self.find(id, client), now.isRunning {
                try await expire(after: now.machine.spec.expiresAt == nil ? .seconds(300) : nil, options.onExpiry)
            }
            throw error
        }
        // A concurrent call may have set the action back before the request was stored.
        try await expire(after: nil, .suspend)
    }

    func resume(for timeout: Duration, cold: Bool = false) async throws {
        // A start would cancel a stop or a suspend that is under way.
        if machine.spec.wanted == .stopped {
            _ = try await client.machines.wait(machine.metadata.id, within: .seconds(300)) {
                $0.spec.wanted != .stopped || $0.status.phase.holdsNothing
            }
        }
        try await expire(after: Self.provisional(timeout), .suspend)
        try await client.operations.complete(client.machines.start(vm, cold: cold))
        try await setTimeout(timeout)
    }

    /// Each copy, or why it does not exist.
    func fork(count: Int, as name: String, timeout: Duration) async throws -> [Result<Sandbox, CoveyError>] {
        let asked = try await client.machines.inTurn(machine.metadata.id) {
            try await client.machines.fork(
                vm, count: count > 1 ? count : nil, as: name, ttl: Self.provisional(timeout))
        }
        var failure: CoveyError?
        do { try await client.operations.complete(asked.mutation) } catch let error as CoveyError { failure = error }
        var copies: [Result<Sandbox, CoveyError>] = []
        for name in asked.mutation.subject.spec.fork?.names ?? [] {
            guard let copy = try await Self.find(name, client), copy.isRunning else { continue }
            try await copy.begin(timeout)
            copies.append(.success(copy))
        }
        let error = failure ?? CoveyError(.failure, "the copy was stopped or deleted")
        if copies.isEmpty { throw error }
        return copies + repeatElement(.failure(error), count: max(count - copies.count, 0))
    }

    private func expire(after time: Duration?, _ action: ExpiryAction) async throws {
        var change = MachineChange()
        (change.life.expiry, change.life.onExpiry) = (time.map { .after($0) }, action)
        // The revision keeps a concurrent pause from being overtaken by a TTL that deletes.
        for attempt in 1... {
            let now = action == .delete ? try await client.machines.get(vm) : nil
            guard now?.spec.wanted ?? .running == .running else {
                throw CoveyError(.notFound, "sandbox \(id) is paused", remedy: "connect to it first")
            }
            do { _ = try await client.machines.change(vm, change, revision: now?.metadata.revision) } catch let error
                as CoveyError where error.code == .conflict && attempt < 10
            { continue }
            return
        }
    }
}
