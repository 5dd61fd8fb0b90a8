internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import Logging

/// What all parts of one VM's worker share. It holds no host adapter: a part receives those in its initializer.
final class MachineContext: Sendable {
    let id: MachineID
    let node: NodeContext
    /// The worker's only way to write to the store.
    let store: MachineWriter
    let logger: Logger
    let mailbox = Mailbox<Envelope>()
    let alarms: Alarms
    let slot = RunSlot()

    init(_ id: MachineID, node: NodeContext, store: MachineWriter) {
        self.id = id
        self.node = node
        self.store = store
        var logger = node.logger
        logger[metadataKey: "vm"] = "\(id)"
        self.logger = logger
        alarms = Alarms(clock: node.clock) { [mailbox] in mailbox.post(Envelope(Reconcile())) }
    }

    var run: ActiveRun? { slot.state.run }
    var clock: NodeClock { node.clock }
    var faults: FaultPoints { node.faults }
    var layout: NodeLayout { node.layout }
    var pool: BlockingPool { node.pool }
    var settings: NodeSettings { node.settings }

    /// Sends the worker a message. Returns false if the worker has exited.
    ///
    /// - Parameter generation: The run that it is about; the worker drops it if that run is over.
    @discardableResult
    func post(_ message: some WorkerMessage, run generation: Int64? = nil) -> Bool {
        mailbox.post(Envelope(message, run: generation))
    }

    func move(to phase: MachinePhase) async throws { try await store.updateStatus { try $0.move(to: phase) } }

    /// Stores a condition, unless `current` already has it.
    func setCondition(
        _ type: ConditionType, _ state: Condition.State, reason: String, _ message: String,
        current: VirtualMachine? = nil
    ) async throws {
        if let known = current?.status.condition(type), known.state == state, known.reason == reason,
            known.message == message
        {
            return
        }
        let condition = Condition(type: type, state: state, reason: reason, message: message, since: clock.now())
        try await store.updateStatus { $0.conditions.set(condition) }
    }

    /// Removes a condition, if `current` has it.
    func clearCondition(_ type: ConditionType, current: VirtualMachine) async throws {
        guard current.status.condition(type) != nil else { return }
        try await store.updateStatus { $0.conditions.clear(type) }
    }
}

extension MachineStatus {
    /// Whether the VM is stopped or failed.
    var isDown: Bool { phase == .stopped || phase == .failed }

    func condition(_ type: ConditionType) -> Condition? { conditions.first { $0.type == type } }

    /// Changes the phase by the rules of ``MachineLifecycle``.
    mutating func move(to next: MachinePhase) throws {
        var lifecycle = MachineLifecycle(phase)
        try lifecycle.move(to: next)
        phase = lifecycle.phase
    }

    /// Marks the VM's current start and restart requests as handled.
    mutating func acknowledge(_ machine: VirtualMachine) {
        observedStart = machine.spec.startRequest
        observedRestart = machine.spec.restartRequest
        observedGeneration = machine.metadata.generation
    }
}
