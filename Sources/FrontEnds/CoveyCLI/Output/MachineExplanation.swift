internal import CoveyModel

/// Why a machine is in its state, and what would change that.
struct MachineExplanation: Encodable {
    /// So many of its events are told.
    private static let mostEvents = 5
    /// The conditions that are to hold; all others are there only while something is to be said.
    private static let wished: Set<ConditionType> = [.ready, .healthy]

    let name: String
    let phase: MachinePhase
    /// Why it is in this phase.
    let reason: String
    let wanted: WantedState
    /// The driver and the reason for it; nil if the creator named it, or it is QEMU by default.
    let driver: String?
    /// What readiness waits for; nil where it is ready or does not run.
    let readyWhen: String?
    /// Those that are not as wished.
    let conditions: [Condition]
    /// Each node's verdict, while it waits for the scheduler.
    let nodes: [NodeVerdict]?
    /// What is being done to it.
    let operation: Operation?
    let restart: RestartPolicy
    let restarts: Int
    /// When its restart policy starts it again; nil where that does not.
    let restartsAt: Timestamp?
    let lastError: CoveyError?
    /// The newest, in their order.
    let events: [Event]
    /// What would change its state; nil where nobody has to do anything.
    let remedy: String?

    /// - Parameters:
    ///   - images: All of its tenant, as `kernels`: its start may wait for one of them.
    ///   - operations: Of all things, oldest first.
    ///   - events: Of the machine, oldest first.
    init(
        _ machine: VirtualMachine, images: [Image] = [], kernels: [Kernel] = [], operations: [Operation],
        events: [Event], nodes: [NodeVerdict] = []
    ) {
        self.nodes = nodes.isEmpty ? nil : nodes
        let (spec, status, id) = (machine.spec, machine.status, machine.metadata.id.description)
        name = machine.metadata.name
        phase = status.phase
        let awaited = machine.awaited(images, kernels)
        reason = awaited.map { "the node is waiting for \($0) to be ready" } ?? machine.reason
        wanted = spec.wanted
        driver = spec.explainedDriver
        readyWhen = status.phase == .running && !machine.isReady && !status.isStalled ? spec.readyWhen : nil
        conditions = status.conditions.filter { $0.state != .yes || !MachineExplanation.wished.contains($0.type) }
        operation = operations.last { $0.spec.targetID == id && !$0.status.state.isFinal }
        restart = spec.restart
        restarts = status.restarts
        restartsAt = machine.restartsAt
        lastError = status.lastError
        self.events = Array(events.suffix(MachineExplanation.mostEvents))
        remedy = machine.remedy(operation, in: awaited == nil ? phase : .pending)
    }

    /// For people: a line for each fact that there is.
    var text: String {
        var lines = ["\(name) is \(phase.rawValue): \(reason)", "desired: \(wanted.rawValue)"]
        if let driver { lines.append("driver: \(driver)") }
        if let readyWhen { lines.append("ready when: \(readyWhen)") }
        for condition in conditions {
            lines.append("\(condition.type) is \(condition.state.rawValue): \(condition.reason): \(condition.message)")
        }
        if nodes != nil { lines.append("nodes:") }
        for verdict in nodes ?? [] { lines.append("  \(verdict.node): \(verdict.reason ?? "it fits")") }
        if let operation {
            let stage = operation.status.stages.last { $0.state == .running }
            lines.append("in progress: \(operation.spec.kind.rawValue)\(stage.map { ", at \($0.name)" } ?? "")")
        }
        if restarts > 0 || restartsAt != nil {
            let next = restartsAt.map { ", next at \($0.inSeconds)" } ?? ""
            lines.append("restarts: \(restarts) by policy \(restart)\(next)")
        }
        if let lastError {
            lines.append("last error: \(lastError)")
            if let remedy = lastError.remedy { lines.append("  \(remedy)") }
        }
        if !events.isEmpty { lines.append("events:") }
        for event in events {
            let count = event.count > 1 ? " (\(event.count) times)" : ""
            lines.append("  \(event.lastSeen.inSeconds)  \(event.reason.rawValue)\(count)  \(event.message)")
        }
        if let remedy { lines.append("hint: \(remedy)") }
        return lines.joined(separator: "\n") + "\n"
    }
}

extension VirtualMachine {
    /// The image or the kernel that its start waits for; nil where there is none.
    fileprivate func awaited(_ images: [Image], _ kernels: [Kernel]) -> ResourceReference? {
        guard status.phase.holdsNothing, spec.wanted != .stopped else { return nil }
        if let image = images.first(where: { $0.metadata.id == spec.imageID }), image.status.state.isAwaited {
            return ResourceReference("image", image.metadata.name)
        }
        guard let kernel = kernels.first(where: { $0.metadata.id == spec.kernelID }), kernel.status.state.isAwaited
        else { return nil }
        return ResourceReference("kernel", kernel.metadata.name)
    }

    private var isOnSilentNode: Bool { status.conditions.contains { $0.reason == Condition.nodeSilent } }

    /// Why it is in its phase.
    fileprivate var reason: String {
        switch status.phase {
        case .pending:
            status.node == nil || status.unscheduled != nil
                ? "it is waiting for the scheduler" : "the node has not started processing it"
        case .scheduled, .preparing: "the node is preparing its resources"
        case .starting: "its VMM is starting"
        case .running where status.isStalled: "its writes are waiting for space on the host's disk"
        case .running: isReady ? "it is ready" : "it is not ready yet"
        case .paused: spec.waitsInPool ? "it is idle in its pool" : "its vCPUs are paused"
        case .stopping: "it is shutting down"
        case .stopped where spec.isAsleep: "it sleeps until a connection or a session wakes it"
        case .stopped, .failed:
            status.suspended == nil
                ? status.lastEndSentence ?? "it has not been started yet" : "its memory is saved for the next start"
        case .deleting: "it is being deleted"
        case .unknown:
            isOnSilentNode ? "its node sends no heartbeats" : "the node cannot determine the state of its VMM"
        }
    }

    /// When its restart policy starts it again; nil where that does not.
    fileprivate var restartsAt: Timestamp? {
        guard status.phase == .stopped || status.phase == .failed, spec.wanted != .stopped, !spec.deleting,
            spec.hold == nil, let end = status.lastEnd, let ended = status.endedAt,
            spec.restart.restarts(after: end, exitCode: status.exitCode, restarts: status.restarts)
        else { return nil }
        return ended.advanced(by: Backoff().delay(attempt: status.restarts))
    }

    /// What would change its state; one that waits for an image or a kernel is as one in phase `pending`.
    fileprivate func remedy(_ operation: Operation?, in phase: MachinePhase) -> String? {
        let name = metadata.name
        if phase == .pending, status.unscheduled != nil {
            return "it starts when a node has room: stop other VMs, or review the nodes with covey node ls"
        }
        switch phase {
        case .pending, .scheduled, .preparing, .starting, .stopping, .deleting:
            return operation.map { "follow the progress: covey operation watch \($0.metadata.id)" }
        case .running where status.conditions.contains { $0.type == .diskFull }:
            return CoveyError.diskFullRemedy
        case .running: return isReady ? nil : "check the console log: covey logs --console \(name)"
        case .paused, .stopped: return finishedJobRemedy ?? phase.wayToRun(name)
        case .failed: return MachinePhase.stopped.wayToRun(name)
        case .unknown: return isOnSilentNode ? "check the node: covey node ls" : "check the host: covey doctor"
        }
    }
}

extension MachineSpec {
    fileprivate var explainedDriver: String? {
        guard let driverSelection else { return nil }
        guard let driver else { return "auto; the node chooses at the next start" }
        return "\(driver.rawValue), because \(driverSelection.reason ?? "the setting machine.driver named it")"
    }

    /// What is to have come about before the machine counts as ready.
    fileprivate var readyWhen: String {
        switch ready {
        case .booted: "its VMM is running"
        case .agent: "the guest agent responds"
        case .image: "the image's init or entrypoint has started"
        case .probe: "\(readyProbe?.action.description ?? "its probe") succeeds"
        }
    }
}
