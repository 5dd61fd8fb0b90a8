internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Logging
internal import Synchronization

extension SharedKernel {
    /// Gives a run its devices, and starts its agent, which waits to be configured. On failure nothing of it is left.
    func join(_ plan: LaunchPlan, spec: MachineSpec, shares: ShareLayout) async throws -> MemberVMM {
        // A copy guest stays for moments, and must not be refused.
        let member = KernelRecord.Member(
            machine: plan.machine, generation: plan.runGeneration,
            name: "m\(plan.machine.tail(10))-\(plan.runGeneration)",
            memory: plan.runGeneration == CopyGuest.generation ? nil : spec.memory)
        do {
            try await changes.run(0) { try await admit(member, plan, spec, shares) }
        } catch {
            try await Task { try await leave(member) }.value
            throw error
        }
        let vmm = record.handle
        var handle = MachineHandle(plan: plan, driver: vmm.driver, vmmVersion: vmm.vmmVersion, process: vmm.process)
        handle.accelerator = vmm.accelerator
        handle.consoleInput = nil
        handle.hasJoined = true
        return MemberVMM(member, handle: handle, in: self)
    }

    private func admit(_ member: KernelRecord.Member, _ plan: LaunchPlan, _ spec: MachineSpec, _ shares: ShareLayout)
        async throws
    {
        var disks = plan.disks
        disks[0].serial = member.name
        disks.remove(at: 1)
        for index in disks.indices { disks[index].hasBarrier = disks[index].readOnly && record.size != nil }
        try checkRoom(for: member, plan)
        var guest = GuestMember(named: member.name, spec)
        guest.disks = disks.dropFirst().map(\.serial)
        guest.interfaces = plan.interfaces.map(\.mac)
        guest.network = try spec.kernelSharing?.network.map(name)
        guest.ipc = try spec.kernelSharing?.ipc.map(name)
        guest.pid = try spec.kernelSharing?.pid.map(name)
        let present = Set(disks.map(\.serial) + shares.mounts.map(\.tag))
        try await update { record in
            record.members.append(member)
            for (index, device) in record.devices.enumerated()
            where present.contains(device.serial ?? device.server?.tag ?? "") {
                record.devices[index].users.insert(member.name)
            }
        }
        do { try await limitMemory() } catch let error as CoveyError where error.code == .conflict {
            // Its limit is still higher, from members that have left.
        }
        for disk in disks where !disk.readOnly { try await makeWritable(disk) }
        for disk in disks {
            if !record.devices.contains(where: { $0.serial == disk.serial }) {
                try await add(
                    .disk(disk, limit: plan.diskLimit), as: .disk(serial: disk.serial, readOnly: disk.readOnly),
                    for: member.name)
            } else if let limit = plan.diskLimit {
                try await vmm().devices.lowerLimit(ofDisk: disk.serial, to: limit)
            }
        }
        for (index, interface) in plan.interfaces.enumerated() {
            try await add(.interface(interface), as: .interface(mac: interface.mac, index: index), for: member.name)
        }
        for (share, server) in zip(plan.shares, shares.servers) {
            try await add(.share(share), as: .share(server), for: member.name)
        }
        try await keeper.run(.scan(slots: record.bridges))
        try await vmm().devices.addChannel(named: member.name, socket: plan.guestSocket)
        try await keeper.run(.start(guest))
    }

    private func checkRoom(for member: KernelRecord.Member, _ plan: LaunchPlan) throws {
        func refusal(_ reason: String) -> CoveyError {
            CoveyError(
                .conflict, "vm \(plan.name) cannot join the VM that it shares a mount or namespace with: \(reason)",
                remedy: "stop the containers of that VM, and start them again")
        }
        guard record.members.count < LaunchPlan.mostMembers else {
            throw CoveyError(
                .exhausted, "\(LaunchPlan.mostMembers) containers share a kernel already, which is the limit",
                remedy: "stop some, or give them separate volumes and directories")
        }
        if record.hasPrivateMemory, !plan.shares.isEmpty { throw refusal("that VM cannot take a bind mount") }
        if let memory = member.memory, memory > record.freeMemory { throw refusal("that VM has no memory left") }
    }

    private func name(of machine: MachineID) throws -> String {
        guard
            let member = record.members.first(where: { $0.machine == machine && $0.generation != CopyGuest.generation })
        else {
            throw CoveyError(
                .conflict, "the container whose namespace it joins has stopped", remedy: "start that first")
        }
        return member.name
    }

    /// Ends a member's processes. If the guest does not do that, the whole VM is killed.
    func kill(_ member: KernelRecord.Member) async throws {
        try await orKillVMM { try await self.keeper.run(.kill(member.name)) }
    }

    /// Ends a member, and closes the disks and taps that only it has. Idempotent.
    func leave(_ member: KernelRecord.Member) async throws {
        try await changes.run(0) {
            guard !isGone, record.members.contains(where: { $0.name == member.name }) else { return }
            if record.isOpen {
                try await kill(member)
                try await orKillVMM { [self] in
                    if copiers.withLock({ $0.contains(member.name) }) {
                        copiers.withLock { $0 = [] }
                        try await vmm().abortCopy()
                    }
                    try await remove(record.devices.filter { $0.users == [member.name] && $0.server == nil })
                    if !member.isFirst { try await vmm().devices.removeChannel(named: member.name) }
                }
            }
            let leftover = record.members.count > 1 ? await measureLeftover(assumingAdded: member.memory) : nil
            await forget { record in
                record.leftover = leftover
                record.members.removeAll { $0.name == member.name }
                for index in record.devices.indices { record.devices[index].users.remove(member.name) }
            }
            if record.members.isEmpty { try await settle() }
        }
        await tidy()
    }

    func setFrozen(_ isFrozen: Bool, _ member: KernelRecord.Member) async throws {
        guard record.members.contains(where: { $0.name == member.name && (isFrozen || $0.isFrozen) }) else { return }
        @Sendable func note(_ record: inout KernelRecord) {
            for index in record.members.indices where record.members[index].name == member.name {
                record.members[index].isFrozen = isFrozen
            }
        }
        try await changes.run(0) {
            guard isOpen else { throw CoveyError(.unavailable, "the VM's kernel is changing", remedy: "try again") }
            if isFrozen { try await update(note) }
            try await keeper.run(.freeze(member.name, isFrozen))
            if !isFrozen { await forget(note) }
        }
        await tidy()
    }

    /// Replaces a member's interfaces from the first that differs. `attach` gives the taps, once the old ones are closed.
    func setInterfaces(
        _ wanted: [MACAddress], of member: KernelRecord.Member, attach: () async throws -> [InterfacePlan]
    ) async throws {
        try await changes.run(0) {
            let kept = zip(record.interfaces(of: member.name), wanted).prefix { $0 == $1 }.count
            if member.isFirst { try await update { $0.isAltered = true } }
            try await remove(
                Array(record.devices.filter { $0.mac != nil && $0.users == [member.name] }.dropFirst(kept)))
            for (index, interface) in try await attach().enumerated().dropFirst(kept) {
                try await add(.interface(interface), as: .interface(mac: interface.mac, index: index), for: member.name)
            }
            try await keeper.run(.scan(slots: record.bridges))
            try await keeper.run(.connect(member.name, wanted))
        }
    }

    private func orKillVMM(_ step: () async throws -> Void) async throws {
        do {
            // A full disk may have paused it.
            try await vmm().resume()
            try await step()
        } catch {
            try Task.checkCancellation()
            guard !hasExited, !isGone else { return }
            warn("killing a shared VM that does not end a member", error)
            try await killVMM()
        }
    }
}
