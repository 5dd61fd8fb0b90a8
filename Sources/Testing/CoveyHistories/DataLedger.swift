internal import CoveyModel

/// What the cluster owes its users: the resources that must exist, and what they must hold. Names are unique.
struct DataLedger {
    private struct Resource {
        var contents: DiskContents
        /// Set once its record was seen ready.
        var id: String?
        /// Whether it is a VM or a volume, whose data is found by its marker.
        var isDisk = false
        /// A command has named or listed it for deletion.
        var isReleased = false
        /// The newest records that were written by commands let the cluster delete it. Restored ones do not count.
        var isExpendable = false
        /// A restore may have removed its record. Its data must stay.
        var mayLackRecord = false
        /// When the last replica that was reported with this disk was taken.
        var replicaTime: Timestamp?
        /// For a snapshot, the markers that its VM's volumes had. Those of a missing volume are unknown.
        var volumes: [String: Set<String>] = [:]
    }

    private var resources: [String: Resource] = [:]
    private var backedUp: Set<String> = []
    private var backupTime: Timestamp?
    /// The hosts that may have been fenced since they were last seen healthy.
    var crashed: Set<String> = []

    func isOwed(_ name: String) -> Bool {
        resources[name].map { $0.id != nil && !$0.isReleased && !$0.isExpendable } ?? false
    }

    /// Notes what a command is about to do.
    mutating func expect(_ effect: Step.Effect, in records: Records) {
        switch effect {
        case .nothing, .prunes, .protects, .unprotects: break
        case .overwrites(let name, let source):
            let markers = allowed(source)
            resources[name]?.contents.admit(markers)
        case .creates(let name, let source):
            resources[name] = Resource(contents: DiskContents(source.map(allowed) ?? [""]))
            for mount in source.flatMap(records.machine)?.spec.writableVolumes ?? [] {
                let markers = allowed(mount.volume)
                resources[name]?.volumes[mount.volume] = markers
            }
        case .createsExpendable(let name, let source):
            expect(.creates(name, copying: source), in: records)
            resources[name]?.isExpendable = true
        case .exposes(let name):
            for name in records.byproducts + [name] { resources[name]?.isExpendable = true }
        case .deletes(let name): resources[name]?.isReleased = true
        case .forksStack(let stack, let copy):
            for (original, name) in records.names(ofStack: stack, as: copy) {
                expect(.creates(name, copying: original), in: records)
            }
        case .removesStack(let stack):
            for name in records.belongings(of: stack) { expect(.deletes(name), in: records) }
        case .reverts(let name, let snapshot):
            for disk in records.machine(name).map(records.disks)?.values ?? [:].values {
                let markers = disk == name ? allowed(snapshot) : resources[snapshot]?.volumes[disk]
                resources[disk]?.contents.admit(markers)
            }
        }
    }

    /// A revert has succeeded, so the disks hold what the snapshot has. Returns those that it has overwritten.
    mutating func noteRevert(of name: String, to snapshot: String, in records: Records) -> [String] {
        (records.machine(name).map(records.disks)?.values.sorted() ?? []).filter { disk in
            guard let markers = disk == name ? allowed(snapshot) : resources[snapshot]?.volumes[disk] else {
                return false
            }
            resources[disk]?.contents.narrow(to: markers)
            return true
        }
    }

    /// A backup may bring back anything that a volume has held.
    mutating func admitEarlier(_ name: String) { resources[name]?.contents.admitReplica(takenAt: nil) }

    /// A stack's restore may have given it one of these markers; nil is any.
    mutating func admit(_ markers: Set<String>?, on name: String) { resources[name]?.contents.admit(markers) }

    /// An entry of the trash comes back with these markers; nil is any.
    mutating func noteReturn(of markers: Set<String>?, as name: String) {
        resources[name] = Resource(contents: DiskContents(markers))
    }

    /// `node rm --force` has listed it, so it may be lost or start from older data.
    mutating func abandon(_ name: String) {
        resources[name]?.isReleased = true
        resources[name]?.contents.admit(nil)
    }

    mutating func note(write marker: String, to disk: String, isAcknowledged: Bool, at now: Timestamp) {
        resources[disk]?.contents.admit([marker])
        if isAcknowledged { resources[disk]?.contents.settle(on: marker, at: now) }
    }

    mutating func noteBackup(of records: Records, at time: Timestamp) {
        backupTime = time
        let unused = records.machines.filter { $0.status.runGeneration == 0 }.map(\.metadata.name)
        backedUp = Set(resources.filter { $0.value.id != nil && !$0.value.isReleased }.keys).subtracting(unused)
    }

    mutating func noteRestore() {
        // A node that missed a deletion may have an older disk, but none from before the backup.
        for name in backedUp where resources[name]?.isReleased == true {
            resources[name]?.contents.admitReplica(takenAt: backupTime)
        }
        for (name, resource) in resources where !backedUp.contains(name) {
            if resource.isReleased || resource.isExpendable { abandon(name) }
            resources[name]?.mayLackRecord = true
        }
    }

    /// A leak may be an older copy, so anything is accepted in it. What it was is now in the operator's hands.
    mutating func noteRecovery(of leak: String, as name: String) {
        resources[name] = Resource(contents: DiskContents(nil))
        for (old, resource) in resources where resource.mayLackRecord && resource.id.map(leak.hasSuffix) == true {
            resources[old]?.isReleased = true
        }
    }

    /// Lets an HA VM's disks be those of its replica, or new ones if it has none.
    mutating func admitFailover(of machine: VirtualMachine, in records: Records) {
        guard machine.spec.isHighlyAvailable else { return }
        for disk in records.disks(of: machine).values {
            let takenAt = resources[disk]?.replicaTime
            if machine.spec.replicationInterval == nil { resources[disk]?.contents.admit(nil) }
            resources[disk]?.contents.admitReplica(takenAt: takenAt)
        }
    }

    /// Takes in new records.
    mutating func observe(_ records: Records, after old: Records) {
        // A volume may fail over with a VM that was never seen on its old node, or with none.
        for volume in records.volumes {
            let before = old.volumes.first { $0.metadata.id == volume.metadata.id }?.status.node
            guard before != volume.status.node, old.host(before).map(crashed.contains) == true,
                let takenAt = resources[volume.metadata.name]?.replicaTime
            else { continue }
            resources[volume.metadata.name]?.contents.admitReplica(takenAt: takenAt)
        }
        for machine in records.machines {
            let name = machine.metadata.name
            if let before = old.machine(name), before.status.node != machine.status.node,
                old.host(before.status.node).map(crashed.contains) == true
            {
                admitFailover(of: machine, in: records)
            }
            guard let replica = machine.status.replica else { continue }
            let volumes = records.volumes.filter { replica.volumes.contains($0.metadata.id) }
            for disk in [name] + volumes.map(\.metadata.name) { resources[disk]?.replicaTime = replica.takenAt }
        }
        observeExpendable(in: records)
        for item in Self.items(in: records) where item.isReady {
            resources[item.name]?.id = item.id
            resources[item.name]?.isDisk = item.isDisk
        }
    }

    private mutating func observeExpendable(in records: Records) {
        for name in records.byproducts where resources[name] == nil {
            resources[name] = Resource(contents: DiskContents(nil), isExpendable: true)
        }
        for name in records.expiring { resources[name]?.isExpendable = true }
        let listed = Set(Self.items(in: records).map(\.name))
        let expendable = records.expendable
        for (name, resource) in resources where resource.isExpendable && !expendable.contains(name) {
            // An anonymous volume is deleted a moment after its VM.
            let isOrphan = records.volumes.contains { $0.metadata.name == name && $0.spec.attachments.isEmpty }
            if !listed.contains(name) || isOrphan { resources[name]?.isReleased = true }
            resources[name]?.isExpendable = false
        }
    }

    /// Checks what a guest has read.
    mutating func check(_ marker: String, on disk: String, of vm: String, at now: Timestamp) throws(Violation) {
        if let allowed = allowed(disk), !allowed.contains(marker) {
            let found = marker.isEmpty ? "a blank disk" : marker
            throw Violation(.keepsWrites, "vm \(vm) has \(found) as \(disk), instead of \(allowed.sorted())")
        }
        resources[disk]?.contents.settle(on: marker, at: now)
    }

    /// Checks that everything still has its record and a copy.
    func checkCopies(_ records: Records, _ files: HostFiles) throws(Violation) {
        let (listed, markers) = (Set(Self.items(in: records).map(\.name)), files.markers())
        for (name, resource) in resources where !resource.isReleased && !resource.isExpendable {
            guard let id = resource.id else { continue }
            guard listed.contains(name) || resource.mayLackRecord else {
                throw Violation(.keepsLastCopy, "the record of \(name) is gone")
            }
            guard resource.isDisk else {
                if files.has(id) { continue }
                throw Violation(.keepsLastCopy, "no host has the files of \(name)")
            }
            if let allowed = resource.contents.allowed, allowed.allSatisfy({ !$0.isEmpty && markers[$0] == nil }) {
                throw Violation(.keepsLastCopy, "no host has \(allowed.sorted()) of \(name)")
            }
        }
    }

    func allowed(_ name: String) -> Set<String>? { resources[name]?.contents.allowed }

    private static func items(in records: Records) -> [(name: String, id: String, isReady: Bool, isDisk: Bool)] {
        func item<T>(_ metadata: Metadata<T>, _ isReady: Bool, isDisk: Bool = false) -> (String, String, Bool, Bool) {
            (metadata.name, "\(metadata.id)", isReady, isDisk)
        }
        var items = records.machines.map {
            item($0.metadata, $0.status.runGeneration > 0 && $0.status.phase == .running, isDisk: true)
        }
        items += records.volumes.map { item($0.metadata, $0.status.state == .ready, isDisk: true) }
        items += records.images.map { item($0.metadata, $0.status.state == .ready) }
        items += records.kernels.map { item($0.metadata, $0.status.state == .ready) }
        return items + records.snapshots.map { item($0.metadata, $0.status.state == .ready) }
    }
}
