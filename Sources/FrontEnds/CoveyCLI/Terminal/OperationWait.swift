internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc

extension CoveyClient {
    /// Waits until an operation has succeeded and shows how far it is. Ctrl-C takes it back; a second one leaves it.
    ///
    /// Errors: the operation's own; ``ErrorCode/cancelled`` after Ctrl-C; ``ErrorCode/deadline`` after `limit`.
    @discardableResult
    func finishShowing(_ operation: Operation?, quiet: Bool = false, limit: Duration? = nil) async throws -> Operation?
    {
        guard let operation else { return nil }
        let start = ContinuousClock.now
        do { return try await follow(operation, quiet: quiet, limit: limit) } catch let error as CoveyError
            where error.code == .deadline
        {
            guard let limit, let id = MachineID(operation.spec.targetID),
                [.createMachine, .startMachine, .restartMachine].contains(operation.spec.kind)
            else { throw error }
            // The daemon stops waiting for readiness by its own limit, and leaves the VM running.
            let left = limit - start.duration(to: .now)
            let last: VirtualMachine?
            if left > .zero {
                let machine = try await awaitBoot(id, within: left)
                if try MachineWait(goal: .ready, limit: nil).reached(machine) { return nil }
                last = machine
            } else {
                // The answer only chooses the wording.
                last = try? await withDeadline(.seconds(2), "reading the VM") { try await machines.get("\(id)") }
            }
            guard let last, last.status.phase == .running, !last.isReady else { throw error }
            let name = last.metadata.name
            throw CoveyError(
                .deadline, "vm \(name) was not ready within \(limit.text)",
                remedy: "it was left running; see covey vm explain \(name)")
        }
    }

    /// Returns the VM once it is ready or no longer runs, or else after the limit.
    private func awaitBoot(_ id: MachineID, within limit: Duration) async throws -> VirtualMachine {
        do {
            _ = try await withDeadline(limit, "waiting for the VM") {
                try await reconnecting(includingStore: true) {
                    try await machines.watchUntil(id) {
                        $0.status.phase == .stopped || (try? MachineWait(goal: .ready, limit: nil).reached($0)) != false
                    }
                }
            }
        } catch let error as CoveyError where error.code == .deadline {
            // The caller reports the VM's state.
        }
        return try await machines.get("\(id)")
    }

    private func follow(_ operation: Operation, quiet: Bool, limit: Duration?) async throws -> Operation? {
        let progress = Progress(quiet: quiet)
        defer { progress.clear() }
        let caught = SignalStream([SIGINT, SIGTERM])
        defer { caught.stop() }
        let id = operation.metadata.id.description
        return try await withThrowingTaskGroup(of: Operation?.self) { group in
            group.addTask { try await operations.finish(operation) { progress.show($0) } }
            group.addTask {
                var times = 0
                for await _ in caught.signals {
                    times += 1
                    if times > 1 { throw CoveyError(.cancelled, "interrupted; operation \(id) is still running") }
                    progress.clear()
                    do {
                        _ = try await operations.cancel(id)
                    } catch let error as CoveyError where error.code == .conflict {
                        throw CoveyError(.cancelled, "interrupted too late to cancel the operation")
                    } catch let error as CoveyError where error.code == .unavailable {
                        throw CoveyError(.cancelled, "interrupted; operation \(id) was not cancelled", cause: error)
                    }
                }
                return nil
            }
            if let limit {
                group.addTask {
                    // The deadline itself: the operation's own end cancels it.
                    try await Task.sleep(for: limit)
                    throw CoveyError(
                        .deadline, "the operation on \(operation.spec.target) did not finish within \(limit.text)",
                        remedy: "it is still running: covey operation watch \(id)")
                }
            }
            defer { group.cancelAll() }
            while let end = try await group.next() {
                guard let end else { continue }
                progress.succeeded(end)
                return end
            }
            return nil
        }
    }
}
