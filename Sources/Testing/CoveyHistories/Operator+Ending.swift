internal import CoveyModel

extension Operator {
    /// Ends all faults, reads every VM's data, deletes everything, and checks that nothing is left.
    mutating func finish() async throws {
        for host in fleet.hosts {
            for event in [HostEvent.freeDisk, .reconnect, .speedUp, .start] { try await apply(event, to: host) }
        }
        try await fleet.awaitLaunched()
        try await removeLostHost()
        try await awaitRecovery()
        try await check()
        for task in records.tasks { try await deliver(["task", "rm", "-f", task]) }
        for stack in records.stackRecords {
            let name = stack.metadata.name
            if stack.spec.fork?.expiresAt != nil { try await deliver(["stack", "set", name, "--ttl", "none"]) }
            if stack.spec.backups != nil { try await deliver(["backup", "schedule", "--stack", name, "--off"]) }
        }
        for pool in records.pools {
            try await deliver(["pool", "rm", pool.metadata.name])
        }
        for machine in records.machines where machine.spec.snapshots != nil {
            try await deliver(["snapshot", "schedule", machine.metadata.name, "--off"])
        }
        for node in records.members { try await succeed("node", "set", node, "--overcommit", "memory=1") }
        for node in records.nodes where node.spec.cordoned { try await succeed("node", "uncordon", node.metadata.name) }
        try await removeServices()
        try await awaitOperations()
        for machine in records.machines where machine.status.phase != .running && mustStart(machine) {
            try await succeed("vm", machine.status.phase == .paused ? "resume" : "start", machine.metadata.name)
        }
        try await check()
        for machine in records.machines where machine.spec.protected {
            try await deliver(["vm", "protect", "--off", machine.metadata.name])
        }
        trash.protected = []
        for volume in records.volumes where hasProtected {
            try await deliver(["volume", "protect", "--off", volume.metadata.name])
        }
        for volume in records.volumes where volume.metadata.tenant != "\(Tenant.standard)" {
            try await deliver(["volume", "rm", volume.metadata.name, "--tenant", volume.metadata.tenant])
        }
        let doomed = [
            (["vm", "rm", "-f"], records.machines.map(\.metadata.name)),
            (["snapshot", "rm"], records.snapshots.map(\.metadata.name)),
            (["volume", "rm"], records.volumes.map(\.metadata.name)),
        ]
        for (words, names) in doomed where !names.isEmpty {
            // Some go with others, so the records decide whether it has worked.
            _ = try await perform(Step(host: records.members[0], action: .covey(words + names, .nothing)))
        }
        try await eventually { try await $0.checkEmpty() }
    }

    /// One that needs no volume, and still has its image and kernel, must first get all its replicas.
    private mutating func removeServices() async throws {
        try await eventually { me in
            for service in me.records.services where !service.isComplete {
                let template = service.spec.current.machine
                guard template.volumes.isEmpty, me.hasInputs(template) else { continue }
                throw Violation(.recovers, "\(service.metadata.name) stays \(service.status)")
            }
        }
        for service in records.services { try await deliver(["service", "rm", "-d", service.metadata.name]) }
        try await eventually { me in
            guard let service = me.records.services.first else { return }
            throw Violation(.recovers, "\(service.metadata.name) cannot be deleted: \(service.status)")
        }
    }

    private mutating func removeLostHost() async throws {
        guard let lost = hosts.first(where: \.value.isLost)?.key,
            let member = records.members.first(where: { $0 != lost })
        else { return }
        try await fleet.pass(.seconds(15))
        try await check()
        _ = try await perform(Step(host: member, action: .remove(lost, force: true)))
    }

    private mutating func awaitRecovery() async throws {
        let start = (fleet.now, ContinuousClock.now)
        while try await fleet.records(from: records.members[0], withOperations: false)?.nodes.allSatisfy(\.isReady)
            != true
        {
            if let violation = try fleet.violation() { throw violation }
            if fleet.isOverdue(since: start) { throw Violation(.recovers, "not every node is ready") }
            try await fleet.pass(.seconds(2))
        }
    }

    private mutating func awaitOperations() async throws {
        try await eventually { me in
            let open = try await me.fleet.records(from: me.records.members[0], withOperations: true)?.operations ?? []
            guard let first = open.first(where: { !$0.status.state.isFinal }) else { return }
            let state = me.records.machine(first.spec.target.name).map { ": \($0.status)" } ?? ""
            throw Violation(.recovers, "operation \(first.spec.kind) on \(first.spec.target) does not end\(state)")
        }
    }

    /// Whether all that a VM is made of is still owed.
    private func mustStart(_ machine: VirtualMachine) -> Bool {
        ledger.isOwed(machine.metadata.name) && hasInputs(machine.spec)
    }

    private func hasInputs(_ spec: MachineSpec) -> Bool {
        let image = records.images.first { $0.metadata.id == spec.imageID }?.metadata.name
        let kernels = [spec.kernelID, spec.nextKernel?.id ?? spec.kernelID].map { id in
            records.kernels.first { $0.metadata.id == id }?.metadata.name
        }
        let parts = [image] + kernels + spec.volumes.map(\.volume)
        return parts.allSatisfy { $0.map(ledger.isOwed) == true }
    }

    /// Repeats a command until it reaches its node. A daemon that has just started listens, and is reconnected to, on real time.
    private mutating func deliver(_ words: [String]) async throws {
        try await eventually { me in
            let reply = try await me.fleet.covey(words, on: me.records.members[0])
            let unavailable: Int32 = 5
            guard reply.code == unavailable else { return }
            throw Violation(.recovers, "covey \(words.joined(separator: " ")) fails: \(reply.error)")
        }
    }

    private mutating func succeed(_ words: String...) async throws {
        try await eventually { me in
            let reply = try await me.fleet.covey(words, on: me.records.members[0])
            guard reply.code != 0 else { return }
            throw Violation(.recovers, "covey \(words.joined(separator: " ")) fails: \(reply.error)")
        }
    }

    /// Whatever a host still has must be listed as a leak, and go when that is purged.
    private func checkEmpty() async throws {
        let left = records.machines.map(\.metadata.name) + records.volumes.map(\.metadata.name)
        if let name = (left + records.snapshots.map(\.metadata.name)).first {
            throw Violation(.recovers, "\(name) cannot be deleted")
        }
        for host in records.members {
            let listing = try await fleet.covey(["doctor", "--leaks", "-q"], on: host)
            let entries = try await list([Leak].self, "trash", "ls", "--node", host) ?? []
            for tenant in Set(entries.compactMap(\.tenant)).sorted() {
                _ = try await fleet.covey(
                    ["trash", "purge", "--superseded", "--node", host, "--tenant", tenant], on: host)
            }
            for leak in listing.output.split(separator: "\n") {
                _ = try await fleet.covey(["doctor", "--leaks", "--purge", String(leak)], on: host)
            }
            if let vmm = try fleet.vmms(on: host).first { throw Violation(.leaksNothing, "\(host) still runs \(vmm)") }
        }
        let files = HostFiles(of: records.members, in: fleet.directory, parts: ["vms", "volumes"])
        // The output of a task that a restored store does not know stays until its space is needed.
        let retained = files.paths.filter { $0.hasSuffix("/retained") }.map { $0.dropLast("retained".count) }
        let unexplained = files.paths.filter { path in
            !path.split(separator: "/").contains(".boot-templates") && !retained.contains { path.starts(with: $0) }
        }
        if let path = unexplained.first {
            throw Violation(.leaksNothing, "\(path) is left, and is no leak that can be purged")
        }
    }
}
