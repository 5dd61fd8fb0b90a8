internal import CoveyModel
internal import CoveySystem
internal import Synchronization

/// Where the ``CaptureJob``s of a node's VMs meet the fork of their stack. No VM continues before all are paused.
final class JointCapture: Sendable {
    private struct State {
        var arrived: [GroupPause.Step: Set<MachineID>] = [:]
        var opened: Set<GroupPause.Step> = []
        var isOver = false
    }

    /// The fork's own limits are shorter.
    private static let limit = Duration.seconds(3600)

    /// Copies the volumes that a paused VM writes to.
    let copyVolumes: @Sendable (MachineID) async throws -> Void
    private let state = Mutex(State())
    private let changed = Signal()

    init(copyVolumes: @escaping @Sendable (MachineID) async throws -> Void) { self.copyVolumes = copyVolumes }

    func note(_ step: GroupPause.Step, of machine: MachineID) {
        state.withLock { _ = $0.arrived[step, default: []].insert(machine) }
        changed.notify()
    }

    /// Waits until all VMs of the stack have reached a step.
    func waitForStack(at step: GroupPause.Step) async throws {
        try await wait(Self.limit) { $0.opened.contains(step) }
    }

    /// Waits until some VMs of this node have.
    func wait(for machines: Set<MachineID>, at step: GroupPause.Step, within limit: Duration) async throws {
        try await wait(limit) { machines.isSubset(of: $0.arrived[step] ?? []) }
    }

    func open(_ step: GroupPause.Step) {
        state.withLock { _ = $0.opened.insert(step) }
        changed.notify()
    }

    /// Fails those that still wait, so that their VMs continue.
    func end() {
        state.withLock { $0.isOver = true }
        changed.notify()
    }

    private func wait(_ limit: Duration, until isReached: @escaping @Sendable (State) -> Bool) async throws {
        _ = try await changed.wait(limit, "waiting for the other VMs of the stack") { () throws -> Bool? in
            let now = self.state.withLock { $0 }
            if isReached(now) { return true }
            if now.isOver { throw JointCaptures.failure }
            return nil
        }
    }
}

/// The joint captures that are under way on a node, by the templates of their VMs.
final class JointCaptures: Sendable {
    static let failure = CoveyError(.cancelled, "the fork of its stack has failed")

    private let all = Mutex<[TemplateID: JointCapture]>([:])

    func with(_ capture: JointCapture, for templates: [TemplateID], _ body: () async throws -> Void) async rethrows {
        all.withLock { for template in templates { $0[template] = capture } }
        defer {
            capture.end()
            all.withLock { for template in templates { $0[template] = nil } }
        }
        try await body()
    }

    /// Nil for the fork of a single VM. Errors: ``ErrorCode/cancelled`` if the fork of its stack is over.
    func capture(for request: ForkRequest) throws(CoveyError) -> JointCapture? {
        guard request.stackCopy != nil else { return nil }
        guard let capture = all.withLock({ $0[request.template] }) else { throw Self.failure }
        return capture
    }
}
