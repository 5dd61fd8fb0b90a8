internal import CoveyModel
internal import CoveySystem

/// Compares what the records claim with what the hosts have. Only healthy hosts can keep their records true.
struct StatusCheck {
    let fleet: any Fleet
    let records: Records
    let hosts: [String: HostState]
    let files: HostFiles

    func run() throws {
        for machine in records.machines {
            guard let host = healthy(machine.status.node) else { continue }
            let name = machine.metadata.name
            if machine.status.phase == .running, try !fleet.vmms(on: host).contains(machine.metadata.id) {
                throw Violation(.runningIsTrue, "vm \(name) is running on \(host), which has no VMM for it")
            }
            guard machine.isReplicated, let obstacle = obstacleToFailover(of: machine) else { continue }
            throw Violation(.replicatedIsTrue, "vm \(name) is Replicated, but \(obstacle)")
        }
        for volume in records.volumes where volume.status.state == .ready {
            guard let host = healthy(volume.status.node) else { continue }
            let size = try? FileFacts("\(fleet.directory)/\(host)/volumes/\(volume.metadata.id)/volume.img").size
            guard size ?? -1 < volume.status.size?.bytes ?? 0 else { continue }
            throw Violation(
                .readyIsTrue,
                "volume \(volume.metadata.name) is ready with \(volume.status.size?.bytes ?? 0) bytes, but \(host) has "
                    + (size.map { "\($0)" } ?? "no file"))
        }
        for snapshot in records.snapshots where snapshot.status.state == .ready {
            if let host = healthy(snapshot.status.node) { try require(snapshot.metadata, "vms", on: [host]) }
        }
        guard records.members.allSatisfy({ hosts[$0]?.isHealthy == true }) else { return }
        for image in records.images where image.status.state == .ready {
            try require(image.metadata, "images", on: records.members)
        }
        for kernel in records.kernels where kernel.status.state == .ready {
            try require(kernel.metadata, "kernels", on: records.members)
        }
    }

    private func healthy(_ node: NodeID?) -> String? {
        records.host(node).flatMap { hosts[$0]?.isHealthy == true ? $0 : nil }
    }

    private func require<T>(_ metadata: Metadata<T>, _ part: String, on hosts: [String]) throws {
        guard !hosts.contains(where: { files.has("\(metadata.id)", under: "\($0)/\(part)/") }) else { return }
        throw Violation(.readyIsTrue, "\(metadata.name) is ready, but none of \(hosts) has its files")
    }

    private func obstacleToFailover(of machine: VirtualMachine) -> String? {
        guard let replica = machine.status.replica else { return "it has no replica" }
        guard let node = records.node(replica.node) else { return "its replica's node is no member" }
        let host = node.metadata.name
        if replica.node == machine.status.node { return "its replica is on its own node" }
        if node.spec.cordoned { return "its replica's node \(host) is cordoned" }
        if hosts[host]?.isServing != true { return "its replica's node \(host) is down" }
        if !Set(machine.spec.volumeIDs).isSubset(of: replica.volumes) { return "its replica lacks a volume" }
        let running = records.machines.filter { [.running, .paused].contains($0.status.phase) }
        let arriving = running.filter {
            $0.status.node == machine.status.node && $0.isReplicated && $0.replica?.node == replica.node
        }
        let needed = (arriving + running.filter { $0.status.node == replica.node }).map(\.spec.memory.bytes)
        if arriving.contains(machine), needed.reduce(0, +) > node.capacity.memory.bytes {
            return "\(host) has no room for all of \(arriving.map(\.metadata.name))"
        }
        if let volume = machine.spec.volumes.first(where: {
            $0.volumeID.map { files.hasCopy(of: $0, on: host) } != true
        }) {
            return "\(host) has no copy of volume \(volume.volume)"
        }
        // One that has never run has nothing on its root disk.
        let hasRoot = files.has("\(machine.metadata.id)", under: "\(host)/vms/.copies/")
        return hasRoot || machine.status.runGeneration == 0 ? nil : "\(host) has no copy of it"
    }
}

extension VirtualMachine {
    var isReplicated: Bool {
        status.conditions.contains { $0.type == .replicated && $0.state == .yes }
    }
}
