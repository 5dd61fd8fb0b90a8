internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// What API calls can do with a VM's run, concurrently with its worker.
struct MachineAccess: Sendable {
    let vm: MachineContext
    let channels: ExecChannels
    let networks: NetworkController
    let hostKeys: HostKeys

    /// The session of a run that is not about to end. A client sees the exit code before the VM has stopped.
    var lastingSession: (any GuestSession)? {
        let hasExited = channels.channels(vm.id).contains { $0.id == mainExecID && $0.exitCode != nil }
        guard !hasExited, let run = vm.run, !run.state.isGoingDown else { return nil }
        return run.servingSession
    }

    /// The guest session and its run, waiting for a VM that is starting.
    func session(within limit: Duration) async throws -> (session: any GuestSession, generation: Int64) {
        try await checkAwake()
        if let ready = readySession { return ready }
        let name = try await vm.store.load().metadata.name
        return try await vm.slot.changes.wait(limit, "reaching the guest agent of vm \(name)", clock: WorkClock()) {
            try await checkRunIsExpected(name)
            return readySession
        }
    }

    /// Errors: ``ErrorCode/conflict`` if the VM is paused, ``ErrorCode/exhausted`` if that is for a full disk.
    func checkAwake() async throws {
        guard let run = vm.run?.state, run.isPaused, run.stop == nil else { return }
        let machine = try await vm.store.load()
        let name = machine.metadata.name
        if machine.status.isStalled { throw CoveyError.diskFull("vm \(name) is paused") }
        guard machine.spec.wanted == .paused else { return }
        throw CoveyError(
            .conflict, "vm \(name) is paused", remedy: MachinePhase.paused.wayToRun(name),
            resource: ResourceReference("vm", name), retryable: false)
    }

    /// Records an exec that was just started. If its run is already over, it counts as killed.
    func follow(
        _ exec: String, _ session: any GuestSession, _ stream: (any GuestExecStream)?, generation: Int64
    ) async throws -> ExecChannel {
        let channel = channels.channel(vm.id, exec)
        channel.markBegun(pid: stream?.pid)
        if let run = vm.run, run.generation == generation {
            // A later session may have adopted the exec already.
            if run.recorder(of: exec) == nil { run.record(channel, session, stream: stream) }
        } else {
            try await channel.finish(137)
        }
        return channel
    }

    /// The VM's private host key. It also stores the public key, which older daemons did not.
    func hostKey() async throws -> String {
        let key = try await hostKeys.key(of: vm.id)
        if try await vm.store.load().status.sshHostKey == nil || key.isNew {
            try await vm.store.updateStatus { $0.sshHostKey = key.publicLine }
        }
        return key.privateText
    }

    /// The pipe that the serial port reads from.
    func consoleInput() throws -> String {
        guard let handle = vm.run?.vmm.handle else { throw CoveyError(.conflict, "the VM is not running") }
        guard handle.hasJoined != true else {
            throw CoveyError(
                .unsupported, "a VM that has joined a shared kernel has no console", remedy: "use covey exec")
        }
        guard let path = handle.consoleInput else {
            throw CoveyError(
                .unsupported, "the VM's console accepts no input: the VM was started by an older daemon",
                remedy: "restart the VM, or attach with --read-only")
        }
        return path
    }

    /// The VM's resource usage. Errors: ``ErrorCode/conflict`` if it is not running.
    func figures() async throws -> MachineFigures {
        guard let run = vm.run else {
            throw CoveyError(.conflict, "the VM is not running", remedy: "see why: covey vm explain")
        }
        var figures = MachineFigures(at: vm.clock.now())
        if let vmm = run.vmm as? any MeasuredVMM {
            let used = try await vmm.figures()
            figures.cpuNanoseconds = UInt64(clamping: used.cpuTime.wholeNanoseconds)
            figures.memoryBytes = UInt64(clamping: used.residentMemory.bytes)
            figures.sharedMemoryBytes = used.sharedMemory.map { UInt64(clamping: $0.bytes) }
            figures.template = used.template.map { "\(vm.node.instance)-\($0.number)" }
            figures.templateBytes = used.template.map { UInt64(clamping: $0.size.bytes) }
            figures.diskReadBytes = used.disks.reduce(0) { $0 + $1.readBytes }
            figures.diskWrittenBytes = used.disks.reduce(0) { $0 + $1.writtenBytes }
            figures.diskReads = used.disks.reduce(0) { $0 + $1.readOperations }
            figures.diskWrites = used.disks.reduce(0) { $0 + $1.writeOperations }
        }
        if let through = try await networks.figures(of: vm.id) {
            figures.receivedBytes = through.receivedBytes
            figures.receivedPackets = through.receivedPackets
            figures.sentBytes = through.sentBytes
            figures.sentPackets = through.sentPackets
            figures.deniedPackets = through.deniedPackets
            figures.forgedPackets = through.forgedPackets
        }
        guard !run.state.isPaused, let session = run.session, session.hello.abilities.contains(.figures) else {
            return figures
        }
        do {
            let usage = try await withDeadline(.seconds(2), "reading the guest's stats") {
                try await session.usage()
            }
            figures.guest = usage.sample
            figures.guestMemoryTotal = UInt64(clamping: usage.memory.bytes)
            figures.guestMemoryUsed = UInt64(clamping: usage.memory.bytes - usage.available.bytes)
        } catch {
            vm.logger.debug("cannot read the guest's stats", metadata: ["error": "\(error)"])
        }
        return figures
    }

    private var readySession: (session: any GuestSession, generation: Int64)? {
        guard let run = vm.run, let session = run.servingSession else { return nil }
        return (session, run.generation)
    }

    /// Errors: ``ErrorCode/conflict`` if the VM does not run and is not going to.
    private func checkRunIsExpected(_ name: String) async throws {
        guard !vm.slot.state.isGone else {
            throw CoveyError(.conflict, "vm \(name) stopped before its guest agent responded")
        }
        guard vm.run == nil else { return }
        let machine = try await vm.store.load()
        guard vm.run == nil, machine.spec.wanted != .running || machine.isOver(at: vm.clock.now()) else { return }
        throw CoveyError(
            .conflict, "vm \(name) is \(machine.status.phase.rawValue)", remedy: machine.notRunningRemedy,
            resource: ResourceReference("vm", "\(vm.id)"))
    }

}
