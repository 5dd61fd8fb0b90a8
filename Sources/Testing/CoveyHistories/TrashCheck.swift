internal import CoveyModel

/// Follows the data whose record goes away or whose content is replaced. It must then be in the trash.
///
/// It goes by ids, so it also follows what a timer, a fork or a restore has created.
struct TrashCheck {
    /// A root disk, a volume or a snapshot.
    struct Subject {
        let kind: String
        let name: String
        let id: String
        var host: String
        /// Nil is any.
        var markers: Set<String>?
        /// When it was last seen in use. Its time in the trash begins later.
        var seenAt: Timestamp
        /// When the trash was first seen without it.
        var missedAt: Timestamp?
        var isListed = false
        /// The id of the snapshot that it is another node's copy of.
        var original: String?
    }

    private var present: [String: Subject] = [:]
    /// The ids of what may go without an entry.
    private var disposable: Set<String> = []
    private(set) var owed: [Subject] = []
    /// The ids of the volumes that a command has protected.
    var protected: Set<String> = []
    /// The first name of every volume.
    private(set) var volumeNames: [VolumeID: String] = [:]

    /// A command has asked for its deletion for good, which includes a snapshot's copies on other nodes.
    mutating func dispose(of name: String) {
        let named: [String] = present.values.filter { $0.name == name }.map(\.id)
        disposable.formUnion(named + present.values.filter { $0.original.map(named.contains) == true }.map(\.id))
    }

    /// A command has named it for removal, which is for good only if it is a VM.
    mutating func noteRemoval(of name: String) {
        disposable.formUnion(present.values.filter { $0.name == name && $0.kind == "vm" }.map(\.id))
    }

    /// A command has purged or restored an entry.
    mutating func settle(_ entry: Leak) { owed.removeAll { entry.id.contains($0.id) } }

    mutating func forget(_ host: String) {
        owed.removeAll { $0.host == host }
        disposable.formUnion(present.values.filter { $0.host == host }.map(\.id))
    }

    /// The records and events of a restored cluster are older than its disks.
    mutating func noteRestore() {
        present = [:]
        owed = []
        protected = []
    }

    /// A command has overwritten what it held at the last observation.
    mutating func noteOverwrite(of name: String) {
        owed += present.values.filter { $0.name == name && !disposable.contains($0.id) }
    }

    mutating func observe(_ records: Records, after old: Records, _ ledger: DataLedger, at now: Timestamp)
        throws(Violation)
    {
        for machine in records.machines {
            let spec = machine.spec
            let isScratch = spec.removeWhenStopped || spec.pool != nil || spec.task != nil || spec.service != nil
            if isScratch || machine.status.runGeneration == 0 { present["\(machine.metadata.id)"] = nil }
            disposable.formUnion(spec.volumes.filter(\.anonymous).compactMap(\.volumeID).map(\.description))
            guard !isScratch, machine.hasOwnDisk else { continue }
            see("vm", machine.metadata, on: records.host(machine.status.node), spec.deleting, ledger, at: now)
        }
        for volume in records.volumes where volume.status.state == .ready {
            // One that a restore has put in the place of an anonymous volume may never have had a VM.
            if volume.metadata.labels[Volume.anonymousLabel] != nil { disposable.insert("\(volume.metadata.id)") }
            if volumeNames[volume.metadata.id] == nil { volumeNames[volume.metadata.id] = volume.metadata.name }
            see("volume", volume.metadata, on: records.host(volume.status.node), volume.spec.deleting, ledger, at: now)
        }
        for item in records.snapshots where item.status.state == .ready {
            see("snapshot", item.metadata, on: records.host(item.status.node), item.spec.deleting, ledger, at: now)
        }
        let ids = records.dataIDs
        for var subject in present.values.sorted(by: { $0.id < $1.id }) where !ids.contains(subject.id) {
            present[subject.id] = nil
            guard records.members.contains(subject.host) else { continue }
            if subject.kind == "volume" { try checkUnneeded(subject, records, after: old) }
            // A restore of the cluster may bring back its record without its data.
            guard disposable.insert(subject.id).inserted else { continue }
            // A write may have come after the last observation.
            if !records.names.contains(subject.name), subject.markers != nil {
                subject.markers = ledger.allowed(subject.name)
            }
            owed.append(subject)
        }
    }

    private mutating func see<T>(
        _ kind: String, _ metadata: Metadata<T>, on host: String?, _ isDeleting: Bool, _ ledger: DataLedger,
        at now: Timestamp
    ) {
        let id = "\(metadata.id)"
        // A restore renames the volume that it replaces.
        guard let host, !isDeleting, metadata.labels[RestoredLabel.replaced] == nil else { return }
        present[id] = Subject(
            kind: kind, name: metadata.name, id: id, host: host, markers: ledger.allowed(metadata.name), seenAt: now,
            original: metadata.labels[Snapshot.replicaLabel])
    }

    private func checkUnneeded(_ volume: Subject, _ records: Records, after old: Records) throws(Violation) {
        if protected.contains(volume.id) {
            throw Violation(.keepsNeeded, "the protected volume \(volume.name) is gone")
        }
        guard !records.names.contains(volume.name),
            let user = records.users(ofVolume: volume.id).intersection(old.users(ofVolume: volume.id)).min()
        else { return }
        throw Violation(.keepsNeeded, "volume \(volume.name) is gone, and \(user) needs it")
    }

    /// Compares what is owed with the trash of the hosts that serve.
    ///
    /// - Parameters:
    ///   - listed: What `trash ls` says, if anything that is owed has not been seen there yet.
    ///   - evictions: The eviction events. Only a root disk may go without having had an entry.
    mutating func check(
        on hosts: Set<String>, _ files: HostFiles, listed: [Leak], evictions: [String], at now: Timestamp,
        keptFor time: Duration
    ) throws(Violation) {
        // A host that was away when the record went has its disk in quarantine, which never expires.
        owed.removeAll { subject in
            files.has(subject.id, under: "\(subject.host)/")
                && listed.contains { $0.node == subject.host && $0.expiresAt == nil && $0.id.contains(subject.id) }
        }
        // A check that waits for an entry must not outwait it.
        owed.removeAll { subject in
            (subject.missedAt ?? now) >= subject.seenAt.advanced(by: time)
                || evictions.contains { $0.contains(subject.id) && (subject.kind == "vm" || $0.contains("trash:")) }
        }
        var first: Violation?
        for (index, subject) in owed.enumerated() {
            if listed.contains(where: { $0.id.contains(subject.id) }) { owed[index].isListed = true }
            // It may have moved since it was last seen.
            if files.markersInTrash(of: subject.id, on: subject.host).isEmpty,
                let host = listed.first(where: { $0.id.contains(subject.id) && !$0.redundant })?.node
            {
                owed[index].host = host
            }
            guard hosts.contains(owed[index].host), let fault = fault(of: owed[index], files) else {
                owed[index].missedAt = nil
                continue
            }
            owed[index].missedAt = subject.missedAt ?? now
            first = first ?? Violation(.keepsData, "\(subject.kind) \(subject.name) \(fault), and no event says so")
        }
        if let first { throw first }
    }

    private func fault(of subject: Subject, _ files: HostFiles) -> String? {
        let found = files.markersInTrash(of: subject.id, on: subject.host)
        guard !found.isEmpty else { return "is not in the trash of \(subject.host)" }
        guard subject.isListed else { return "is not listed by trash ls" }
        // A root disk may stand on layers, so a guest reads it after `trash restore`.
        guard subject.kind == "volume", let markers = subject.markers, markers.isDisjoint(with: found) else {
            return nil
        }
        return "is in the trash without \(markers.sorted())"
    }
}
