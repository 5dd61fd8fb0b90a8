internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyVMM

// Whoever adds or removes a device has the turn.
extension SharedKernel {
    /// Plugs a device in. The guest finds it at its next scan.
    func add(_ device: MemberDevice, as kind: KernelRecord.Device.Kind, for user: String) async throws {
        guard let place = record.freePlace else {
            throw CoveyError(
                .exhausted, "the shared VM has no room for another disk, interface or bind mount",
                remedy: "stop some of its containers, or mount a common parent directory")
        }
        let entry = KernelRecord.Device(kind: kind, place: place, users: [user])
        try await update { record in
            record.devices.append(entry)
            if !record.bridges.contains(place.slot) { record.bridges.append(place.slot) }
        }
        do {
            try await vmm().devices.addBridge(slot: place.slot)
            try await vmm().devices.add(device, at: place)
        } catch {
            try await vmm().devices.remove(at: place)
            await forget { $0.devices.removeAll { $0 == entry } }
            throw error
        }
    }

    /// A share is kept while a VM is about to join, whose mounts may have been planned with it.
    func removeUnusedDevices() async throws {
        if !isReserved { try await remove(record.devices.filter(\.users.isEmpty)) }
    }

    func remove(_ devices: [KernelRecord.Device]) async throws {
        guard !devices.isEmpty else { return }
        try await keeper.run(
            .release(
                disks: devices.compactMap(\.serial), interfaces: devices.filter { $0.place == nil }.compactMap(\.mac),
                places: devices.compactMap(\.place).map { KeeperCommand.Place(slot: $0.slot, number: $0.number) }))
        let vmm = try await vmm()
        for device in devices {
            switch (device.place, device.kind) {
            case (let place?, _): try await vmm.devices.remove(at: place)
            case (nil, .disk(let serial, _)): try await vmm.devices.closeOwnDisk(serial: serial)
            case (nil, .interface(_, let index)): try await vmm.devices.closeOwnInterface(index)
            case (nil, .share), (nil, .channels): break
            }
            if let server = device.server { try await supervisor.remove(server.process) }
        }
        await forget { $0.devices.removeAll(where: devices.contains) }
    }

    /// Keeps a server for a member that did not start with it.
    func addUser(_ member: KernelRecord.Member, to server: ShareLayout.Server) async throws {
        try await changes.run(0) {
            try await update { record in
                guard record.members.contains(where: { $0.name == member.name }),
                    let index = record.devices.firstIndex(where: { $0.server == server })
                else { return }
                record.devices[index].users.insert(member.name)
                if member.isFirst { record.isAltered = true }
            }
        }
    }

    /// Opens a disk for writing that the members have only read so far.
    func makeWritable(_ disk: DiskPlan) async throws {
        let kind = KernelRecord.Device.Kind.disk(serial: disk.serial, readOnly: true)
        guard let index = record.devices.firstIndex(where: { $0.kind == kind }) else { return }
        if record.devices[index].users.contains(GuestMember.first) { try await update { $0.isAltered = true } }
        try await vmm().devices.makeWritable(disk)
        try await update { $0.devices[index].kind = .disk(serial: disk.serial, readOnly: false) }
    }

    /// The shares that a VM can use while it has a reservation.
    func servers() async throws -> [ShareLayout.Server] {
        try await changes.run(0) { record.devices.compactMap(\.server) }
    }
}
