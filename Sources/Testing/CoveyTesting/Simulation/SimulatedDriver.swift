package import CoveyModel
internal import CoveySystem
package import CoveyVMM

/// A VMM driver over a ``SimulatedHost``: what it starts lives on when the daemon is gone.
package struct SimulatedDriver: PluggingVMMDriver {
    private let host: SimulatedHost

    /// A driver on a host.
    package init(_ host: SimulatedHost) { self.host = host }

    package var name: DriverName { .qemu }

    package var mostSlots: Int { 3 }

    package func fingerprint() async -> DriverFacts {
        DriverFacts(
            driver: .qemu, available: true, version: "simulated", accelerators: [.tcg],
            live: [.disk, .diskLimit, .volumes])
    }

    package func accelerator(_ wanted: Accelerator) async throws -> Accelerator {
        if wanted == .kvm { throw CoveyError(.unsupported, "the simulated host has no KVM") }
        return .tcg
    }

    package func launch(_ plan: LaunchPlan) async throws -> any RunningVMM {
        try host.check("launch")
        let state = try plan.state.map { try readText($0.path) }
        // Devices alone say nothing of the guest: that is in its memory.
        let memory = plan.state?.memory
        let number = try memory.map { try host.number(in: $0) } ?? state.flatMap { Int($0) }
        let kept = number.flatMap { host.kept($0) }
        if plan.state != nil && kept == nil { throw CoveyError(.corrupt, "no guest can go on with \(state ?? "")") }
        // Some disks are only names.
        var sizes: [String: Int64] = [:]
        for disk in plan.disks { sizes[disk.serial] = try? SimulatedDisk.size(of: disk.path) }
        var taken = false
        var identity = ProcessIdentity(pid: 0, startTime: 0, bootID: host.bootID)
        host.change { state in
            taken = state.processes[plan.processName] != nil
            guard !taken else { return }
            state.pid += 1
            identity.pid = state.pid
            identity.startTime = UInt64(state.pid)
            state.processes[plan.processName] = SimulatedHost.Process(
                plan: plan, identity: identity, openedSizes: sizes,
                rootInode: plan.disks.first.flatMap { inode(of: $0.path) }, sharesMemory: plan.state?.template != nil,
                guest: kept ?? SimulatedGuest())
            if plan.awaitsMigration { return }
            state.ledger.append(.launched(plan.machine, plan.runGeneration))
        }
        if taken { throw CoveyError(.conflict, "process \(plan.processName) exists") }
        return SimulatedVMM(host, MachineHandle(plan: plan, driver: .qemu, vmmVersion: "simulated", process: identity))
    }

    package func adopt(_ handle: MachineHandle) async throws -> any RunningVMM {
        guard let process = host.processes[handle.processName], process.exit == nil else {
            throw CoveyError(.notFound, "process \(handle.processName) is gone")
        }
        if process.frozen { throw CoveyError(.deadline, "process \(handle.processName) does not answer") }
        return SimulatedVMM(host, handle, first: process.cpusRun ? .resumed : .paused)
    }

    package func destroy(_ handle: MachineHandle) async throws {
        host.terminate(handle.processName)
        try await host.forget(handle.processName)
    }
}

extension SimulatedDriver: SharingVMMDriver {
    package func makeTemplate(
        of state: SharedDescriptor, memory: ByteCount, room: ByteCount, devices: SharedDescriptor
    ) async throws -> SharedDescriptor? {
        try host.check("share")
        guard let number = try host.number(in: state) else { return nil }
        try writeAll(devices.raw, Array("devices".utf8))
        return try host.memory(number)
    }
}

/// A simulated VMM as a daemon holds it.
package final class SimulatedVMM: TemplateVMM, MeasuredVMM, PluggingVMM {
    package let handle: MachineHandle
    package let events: AsyncStream<VMMEvent>
    let host: SimulatedHost
    private let sink: AsyncStream<VMMEvent>.Continuation
    private let watch: Task<Void, Never>

    init(_ host: SimulatedHost, _ handle: MachineHandle, first: VMMEvent? = nil) {
        self.host = host
        self.handle = handle
        let (events, continuation) = AsyncStream<VMMEvent>.makeStream()
        self.events = events
        sink = continuation
        if let first { continuation.yield(first) }
        let name = handle.processName
        watch = Task {
            do {
                let exit = try await host.wait { processes -> ProcessExit? in
                    processes[name].map { $0.exit } ?? .signalled(9)
                }
                let guest = host.processes[name]?.guest.end
                if guest == .poweredOff { continuation.yield(.guestPoweredOff) }
                if guest == .crashed || guest == .rebooted { continuation.yield(.guestReset) }
                continuation.yield(.exited(exit))
            } catch {}
            continuation.finish()
        }
    }

    deinit { watch.cancel() }

    package func resume() async throws {
        let name = handle.processName
        host.change { state in
            guard var process = state.processes[name], process.exit == nil else { return }
            let (machine, generation) = (process.plan.machine, process.plan.runGeneration)
            if process.plan.awaitsMigration, !state.ledger.contains(.tookOver(machine, generation)) {
                state.ledger.append(.tookOver(machine, generation))
                if state.processes["vm-\(machine)-\(generation - 1)"]?.cpusRun == true {
                    state.ledger.append(.diverged(machine, generation - 1))
                }
            }
            if state.ledger.contains(.tookOver(machine, generation + 1)) {
                state.ledger.append(.diverged(machine, generation))
            }
            if !process.guest.booted {
                process.guest.booted = true
                state.ledger.append(.booted(process.plan.machine, process.plan.runGeneration))
            }
            if !process.cpusRun { sink.yield(.resumed) }
            process.cpusRun = true
            state.processes[name] = process
        }
    }

    func stopCPUs() {
        host.change { state in
            guard state.processes[handle.processName]?.cpusRun == true else { return }
            state.processes[handle.processName]?.cpusRun = false
            sink.yield(.paused)
        }
    }

    package func pause() async throws {
        try host.check("pause")
        stopCPUs()
    }

    package func save(to file: SharedDescriptor, within limit: Duration) async throws {
        stopCPUs()
        try host.check("save")
        guard let number = host.keep(handle.processName) else {
            throw CoveyError(.notFound, "process \(handle.processName) is gone")
        }
        try writeAll(file.raw, Array("\(number)".utf8))
    }

    package func save(
        to file: SharedDescriptor, devices: SharedDescriptor, within limit: Duration
    ) async throws -> SharedDescriptor? {
        try await save(to: file, within: limit)
        try writeAll(devices.raw, Array("devices".utf8))
        if host.processes[handle.processName]?.sharesMemory == true { return nil }
        return try host.number(in: file).map { try host.memory($0) }
    }

    package func becomeTemplate(
        devices file: SharedDescriptor, within limit: Duration, calm: @escaping @Sendable () async throws -> Void
    ) async throws -> (memory: SharedDescriptor, isCopy: Bool) {
        try await calm()
        let name = handle.processName
        let isShared = host.processes[name]?.sharesMemory == true
        stopCPUs()
        try host.check("template")
        guard let number = host.keep(name) else { throw CoveyError(.notFound, "process \(name) is gone") }
        host.change { $0.processes[name]?.sharesMemory = true }
        try writeAll(file.raw, Array("devices".utf8))
        return (try host.memory(number), isShared)
    }

    package func template() async throws -> TemplateMemory? {
        guard let process = host.processes[handle.processName], process.sharesMemory else { return nil }
        return TemplateMemory(number: 1, size: process.plan.memory)
    }

    package func powerDown() async throws {
        let name = handle.processName
        guard host.processes[name]?.guest.booted == true else { return }
        // A guest that reacts to the button shuts down cleanly.
        host.change { state in
            if state.processes[name]?.guest.isDirty == true {
                state.guestSteps[handle.machine, default: []] += [.stopSignal, .flush]
            }
            state.processes[name]?.guest.isDirty = false
        }
        host.end(name, .poweredOff)
    }

    package func grow(disk: Int, to size: ByteCount) async throws {
        try host.check("grow")
        host.change { $0.processes[self.handle.processName]?.sizes[disk] = size }
    }

    package func limit(disk: Int, to limit: TrafficLimit?) async throws {
        try host.check("limit")
        host.change { $0.processes[self.handle.processName]?.limits[disk] = limit ?? TrafficLimit() }
    }

    package func plug(_ disk: DiskPlan, into slot: Int, limit: TrafficLimit?) async throws {
        try host.check("plug")
        let size = try? SimulatedDisk.size(of: disk.path)
        var isTaken = false
        host.change { state in
            let serial = state.processes[self.handle.processName]?.plugged[slot]?.serial
            isTaken = serial != nil && serial != disk.serial
            guard serial == nil else { return }
            state.processes[self.handle.processName]?.plugged[slot] = disk
            state.processes[self.handle.processName]?.openedSizes[disk.serial] = size
        }
        if isTaken { throw CoveyError(.failure, "place \(slot) holds another disk") }
    }

    package func unplug(slot: Int) async throws {
        let process = host.processes[handle.processName]
        let serial = (process?.plugged[slot] ?? process?.plan.disks.first { $0.slot == slot })?.serial
        if let serial, process?.guest.mounts[serial] != nil {
            throw CoveyError(.deadline, "the guest does not let go of the disk in place \(slot)")
        }
        host.change { state in
            state.processes[self.handle.processName]?.plugged[slot] = nil
            state.processes[self.handle.processName]?.plan.disks.removeAll { $0.slot == slot }
        }
    }

    package func limit(slot: Int, to limit: TrafficLimit?) async throws {
        try host.check("limit")
        host.change { $0.processes[self.handle.processName]?.limits[1000 + slot] = limit ?? TrafficLimit() }
    }

    package func figures() async throws -> VMMFigures {
        guard let process = host.processes[handle.processName], process.exit == nil else {
            throw CoveyError(.notFound, "process \(handle.processName) is gone")
        }
        return VMMFigures(
            cpuTime: process.cpuTime, residentMemory: process.plan.memory,
            disks: process.plan.disks.indices.map {
                DiskFigures(index: $0, readBytes: 4096, readOperations: 1, writtenBytes: 8192, writeOperations: 2)
            })
    }

    package func detach() async { watch.cancel() }
}
