internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Logging
internal import Synchronization

/// This node as the target of other nodes' VMs. It also removes what failed transfers have left.
final class IncomingMachines: MachineReceiver {
    let sweep: CopySweep
    private let node: NodeContext
    private let copies: IncomingCopies
    private let runs: Runs
    private let transfers: TransferController?
    private let recorder: InventoryRecorder
    private let incomingRun: @Sendable (MachineID) -> IncomingRun
    private let mayHaveLeftovers = Atomic(false)
    private let isOpen = Atomic(false)
    private let opened = Signal()

    init(_ services: NodeServices, transfers: TransferController?) {
        (self.transfers, recorder) = (transfers, services.recorder)
        (node, copies, runs) = (services.node, services.incoming, services.host.repositories.runs)
        sweep = CopySweep(services)
        incomingRun = { IncomingRun($0, services: services) }
    }

    func prepare(for machine: MachineID, restoring run: [UInt8]?) async throws -> Bool {
        try await waitUntilOpen()
        // A VM that has just left may return before its old files are gone.
        guard try await runs.list(node.id, of: machine).items.isEmpty else { return false }
        return try await copies.prepare(for: machine, restoring: run)
    }

    func receive(_ header: CopyHeader, from sender: NodeID, next: () async throws -> CopyPart?) async throws {
        try await waitUntilOpen()
        if let transfers, header.id.hasPrefix(TransferController.copyPrefix) {
            return try await transfers.receive(header, from: sender, next: next)
        }
        try await copies.receive(header, from: sender, next: next)
        if header.base == nil, VolumeCopies.Key(header) == nil { recorder.note(.vm, header.machine) }
    }

    func digests(of header: CopyHeader, to sink: @escaping DigestSink) async throws {
        try await waitUntilOpen()
        try await copies.digests(of: header, to: sink)
    }

    func takeOver(_ header: CopyHeader, from sender: NodeID, over link: LiveLink) async throws {
        try await waitUntilOpen()
        let incoming = incomingRun(header.machine)
        try await link.keptAlive(node.clock) { [self] in
            try await copies.with(header.machine) { _ in
                var failure: (any Error)?
                do {
                    let takeover = try await incoming.takeovers.begin(
                        header.machine, request: header.id, from: sender, on: node.id)
                    try await LiveReceiver(incoming, takeover, header, over: link).receive()
                } catch let error where !(error is FaultInjected) { failure = error }
                // In a task of its own, since the caller's may have been cancelled.
                await Task { await settle(incoming) }.value
                if let failure { throw failure }
            }
        }
    }

    /// Begins to accept data. What arrived during the agent's start would be taken for a leftover, and removed.
    func open() async throws {
        try await removeAbandoned()
        isOpen.store(true, ordering: .releasing)
        opened.notify()
    }

    private func waitUntilOpen() async throws {
        if isOpen.load(ordering: .acquiring) { return }
        try await opened.wait(.seconds(30), "starting the other node") { [self] () -> Void? in
            isOpen.load(ordering: .acquiring) ? () : nil
        }
    }

    /// Removes the runs of live migrations that have not completed.
    private func removeAbandoned() async throws {
        for run in try await runs.list(node.id).items where run.incomingSlot != nil {
            try await copies.with(run.machine) { _ in try await remove(incomingRun(run.machine)) }
        }
    }

    /// Runs until it is cancelled.
    func run() async throws {
        while true {
            try await node.clock.sleep(.seconds(30))
            let isDue = mayHaveLeftovers.exchange(false, ordering: .relaxed)
            do {
                if isDue { try await removeAbandoned() }
                try await sweep.run()
            } catch {
                try Task.checkCancellation()
                if isDue { mayHaveLeftovers.store(true, ordering: .relaxed) }
                node.logger.warning("cannot remove unneeded copies of VMs", metadata: ["error": "\(error)"])
            }
        }
    }

    private func settle(_ incoming: IncomingRun) async {
        do { try await remove(incoming) } catch {
            mayHaveLeftovers.store(true, ordering: .relaxed)
            node.logger.warning("cannot clean up after a migration", metadata: ["error": "\(error)"])
        }
    }

    private func remove(_ incoming: IncomingRun) async throws {
        try await node.gate.discard(.copy(incoming.copy, DataNote()), because: .temporary)
        for run in try await runs.list(node.id, of: incoming.vm.id).items { try await incoming.removeIfAbandoned(run) }
    }
}
