internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Glibc
internal import Logging
internal import Synchronization

/// A VMM in which several VMs run. It begins as the first one's, and lasts until the last has left. If only the first is
/// left, it becomes that one's again.
final class SharedKernel: Sendable {
    private struct State {
        var record: KernelRecord
        /// Starts and copies for which it must stay as it is.
        var reservations = 0
        var isGone = false
        var connection: (vmm: any SharedVMM, listener: Task<Void, Never>)?
        /// How the VMM has exited.
        var exit: VMMEvent?
        var listeners: [String: AsyncStream<VMMEvent>.Continuation] = [:]
    }

    let id: String
    let node: NodeContext
    let keeper: KeeperLink
    let supervisor: any ProcessSupervisor
    /// Changes are made one at a time: a scan would find a device that the guest has just let go of.
    let changes = Turns<Int>()
    /// The VMM makes one copy at a time, for the members that are named.
    let copies = Turns<Int>()
    let copiers = Mutex<Set<String>>([])
    private let driver: any KernelSharingVMMDriver
    private let wake: @Sendable (MachineID) -> Void
    private let connecting = Turns<Int>()
    private let limiting = Turns<Int>()
    private let state: Mutex<State>

    /// - Parameter wake: Is called for each member when the membership has changed.
    init(
        _ record: KernelRecord, on node: NodeContext, host: MachineHost, driver: any KernelSharingVMMDriver,
        wake: @escaping @Sendable (MachineID) -> Void
    ) {
        id = Self.id(of: record.handle)
        self.node = node
        keeper = KeeperLink(socket: "\(node.layout.kernel(id))/keeper", guests: host.guests)
        supervisor = host.supervisor
        self.driver = driver
        self.wake = wake
        state = Mutex(State(record: record))
    }

    static func id(of handle: MachineHandle) -> String { "\(handle.machine.tail(12))-\(handle.runGeneration)" }

    var record: KernelRecord { state.withLock { $0.record } }
    var isOpen: Bool { state.withLock { $0.record.isOpen && $0.exit == nil } }
    var isGone: Bool { state.withLock { $0.isGone } }
    var hasExited: Bool { state.withLock { $0.exit != nil } }
    var isReserved: Bool { state.withLock { $0.reservations > 0 } }

    /// Keeps it until ``release()``. Returns false if it is ending.
    func reserve() -> Bool {
        state.withLock { state in
            guard state.record.isOpen, state.exit == nil else { return false }
            state.reservations += 1
            return true
        }
    }

    func release() async {
        state.withLock { $0.reservations -= 1 }
        await tidy()
    }

    /// Starts the keeper beside the first member, and reserves the kernel. After a failure, call ``tidy()``.
    ///
    /// - Parameter wakes: Whether its CPUs are paused. Its worker then pauses the member instead.
    func open(for first: GuestMember, in session: any GuestSession, controlSocket: String, wakes: Bool) async throws {
        try await changes.run(0) {
            guard !isGone else { throw CoveyError(.unavailable, "the VM has stopped") }
            try await node.pool.run { [directory = node.layout.kernel(id), path = record.handle.controlSocket] in
                try removeTree(directory)
                try makeFolder(directory)
                try check("link", path) { link(controlSocket, path) }
            }
            if wakes { try await vmm().resume() }
            try await add(.channels, as: .channels, for: "keeper")
            try await vmm().devices.addChannel(named: KeeperCommand.channel, socket: keeper.socket)
            try await session.perform(.shareKernel(first), within: KeeperLink.limit)
            try await update { $0.isOpen = true }
            state.withLock { $0.reservations += 1 }
        }
    }

    /// Changes the record and stores it.
    func update(_ change: @Sendable (inout KernelRecord) -> Void) async throws {
        let before = record
        state.withLock { change(&$0.record) }
        if record.members != before.members || record.leftover != before.leftover {
            record.members.map(\.machine).forEach(wake)
        }
        try await node.pool.run { [record, directory = node.layout.kernel(id)] in try record.write(in: directory) }
    }

    /// The same for what is gone, which must work on a full disk. The next daemon repeats the removal.
    func forget(_ change: @Sendable (inout KernelRecord) -> Void) async {
        do { try await update(change) } catch { warn("cannot store a shared kernel", error) }
    }

    /// Errors: ``ErrorCode/notFound`` once the VMM has exited.
    func vmm() async throws -> any SharedVMM {
        try await connecting.run(0) {
            guard !hasExited, !isGone else { throw CoveyError(.notFound, "the shared VM has stopped") }
            if let open = state.withLock({ $0.connection }) { return open.vmm }
            do {
                let vmm = try await driver.share(record.handle)
                let listener = Task { for await event in vmm.events { self.announce(event) } }
                state.withLock { $0.connection = (vmm, listener) }
                return vmm
            } catch let error as CoveyError where error.code == .notFound {
                announce(.exited(nil))
                throw error
            }
        }
    }

    /// Passes on the VMM's events to a member.
    func listen(as member: String, _ listener: AsyncStream<VMMEvent>.Continuation) {
        state.withLock { state in
            state.listeners[member] = listener
            if let exit = state.exit { listener.yield(exit) }
        }
    }

    private func announce(_ event: VMMEvent) {
        state.withLock { state in
            if case .guestChannel = event { return }
            if case .exited = event { state.exit = event }
            state.listeners = state.listeners.filter { name, _ in state.record.members.contains { $0.name == name } }
            for member in state.record.members where event != .resumed || !member.isFrozen {
                state.listeners[member.name]?.yield(event)
            }
        }
    }

    /// Lets the VMM hold what its members may use. Errors: ``ErrorCode/conflict`` while it holds more.
    func limitMemory() async throws {
        try await limiting.run(0) {
            let record = record
            guard let size = record.size else { return }
            try await supervisor.limitMemory(
                of: record.handle.processName, to: driver.memoryLimit(for: record.usedMemory, of: size))
        }
    }

    /// Ends every member, as a power cut would.
    func killVMM() async throws {
        try await withWorkDeadline(RunCleanup.killLimit, "killing the VMM") {
            [supervisor, name = record.handle.processName] in
            try await supervisor.kill(name)
            _ = try await ifFound { try await supervisor.waitForExit(name) }
        }
        announce(.exited(.signalled(9)))
    }

    /// Removes what no member needs any more. It is not cancelled with its caller, and a failure is left to the next call.
    func tidy() async {
        await Task {
            do { try await changes.run(0) { try await settle() } } catch { warn("cannot tidy a shared kernel", error) }
        }.value
    }

    /// The caller has the turn.
    func settle() async throws {
        guard !isGone else { return }
        let ends = state.withLock { state in
            let record = state.record
            let isChanged = record.isAltered || record.leftover != nil
            let isNeeded = record.members.contains { !$0.isFirst || $0.isFrozen || isChanged }
            guard state.reservations == 0, !isNeeded else { return false }
            state.record.isOpen = false
            return true
        }
        if record.members.isEmpty, ends { return try await destroy() }
        guard !hasExited else { return }
        try await removeUnusedDevices()
        if ends { try await handBack() }
    }

    private func handBack() async throws {
        if !record.bridges.isEmpty {
            await forget { $0.isOpen = false }
            // Without the keeper, the VMM asks the guest's kernel, which takes longer.
            do { try await keeper.send(.end(slots: record.bridges)) } catch {
                warn("the keeper does not respond", error)
            }
            for slot in record.bridges { try await vmm().devices.removeBridge(slot: slot) }
            try await vmm().devices.removeChannel(named: KeeperCommand.channel)
        }
        try await finish()
    }

    private func destroy() async throws {
        try await withWorkDeadline(RunCleanup.killLimit, "removing the VMM") { [driver, record] in
            try await driver.destroy(record.handle)
        }
        for server in record.devices.compactMap(\.server) { try await supervisor.remove(server.process) }
        try await finish()
    }

    private func finish() async throws {
        try await node.pool.run { [directory = node.layout.kernel(id)] in try removeTree(directory) }
        await detach()
        record.members.map(\.machine).forEach(wake)
    }

    /// Ends the connections, and leaves the VMM as it is.
    func detach() async {
        let connection = state.withLock { state in
            state.isGone = true
            for listener in state.listeners.values { listener.finish() }
            return state.connection.take()
        }
        await keeper.close()
        await connection?.vmm.detach()
        connection?.listener.cancel()
    }

    func warn(_ message: Logger.Message, _ error: any Error) {
        node.logger.warning(message, metadata: ["kernel": "\(id)", "error": "\(error)"])
    }
}
