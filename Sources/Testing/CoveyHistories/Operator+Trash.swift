internal import CoveyModel
internal import FoundationEssentials

/// The steps that fill, read or empty the trash.
extension Operator {
    mutating func checkTrash(_ files: HostFiles) async throws {
        guard !trash.owed.isEmpty else { return }
        let time = fleet.materials.trashTime
        let serving = Set(records.members.filter { hosts[$0]?.isServing == true })
        var listed: [Leak] = []
        for host in serving.intersection(trash.owed.filter { !$0.isListed }.map(\.host)).sorted() {
            listed += try await list([Leak].self, "trash", "ls", "--node", host) ?? []
        }
        do {
            try trash.check(on: serving, files, listed: listed, evictions: [], at: fleet.now, keptFor: time)
        } catch {
            let evictions = try await evictions()
            for host in serving.sorted() { listed += try await list([Leak].self, "trash", "ls", "--node", host) ?? [] }
            try trash.check(on: serving, files, listed: listed, evictions: evictions, at: fleet.now, keptFor: time)
        }
    }

    /// The events that report an early eviction, each as the id of its data and its message.
    func evictions() async throws -> [String] {
        try await list([Event].self, "events", "--reason", "trashEvicted")?.map { "\($0.targetID) \($0.message)" } ?? []
    }

    /// The items that a command lists; nil if no host can list them all.
    func list<Item: Decodable>(_: [Item].Type, _ words: String...) async throws -> [Item]? {
        let serving = records.members.filter { hosts[$0]?.isServing == true }
        guard let host = serving.first(where: { hosts[$0]?.isHealthy == true }) ?? serving.first, hasQuorum else {
            return nil
        }
        let reply = try await fleet.covey(words + ["-o", "json"], on: host)
        guard reply.code == 0 else { return nil }
        return try JSONDecoder().decode([String: [Item]].self, from: Data(reply.output.utf8))["items"]
    }

    /// Restores an entry of a host's trash under a name, or purges it.
    mutating func takeFromTrash(_ choice: Int, as name: String?, on host: String) async throws -> Reply? {
        let entries = try await list([Leak].self, "trash", "ls", "--node", host)?.filter { $0.expiresAt != nil } ?? []
        guard !entries.isEmpty else { return .nothingToActOn }
        let entry = entries[choice % entries.count]
        guard let name else {
            trash.settle(entry)
            return try await run("trash purge \(entry.id) --node \(host)", on: host)
        }
        let subject = trash.owed.first { $0.host == host && entry.id.contains($0.id) }
        let isOnly = subject.map { subject in entries.count { $0.id.contains(subject.id) } == 1 } == true
        ledger.noteReturn(of: isOnly ? subject?.markers : nil, as: name)
        let words = ["trash", "restore", entry.id, "--as", name, "--node", host]
        let reply = try await run(Step(host: host, action: .covey(words, .nothing)))
        // A refusal leaves the entry.
        if reply?.code == 0 || reply?.code == nil || hosts[host]?.isHealthy != true { trash.settle(entry) }
        guard reply?.code == 0, try await read()?.names.contains(name) == false else { return reply }
        throw Violation(.doesWhatItPrints, "trash restore has succeeded, but \(name) does not exist")
    }

    /// Restores the volumes of a backup in the place of the live ones.
    mutating func restoreVolumes(_ choice: Int, discards: Bool, on host: String) async throws -> Reply? {
        // Those of a second cluster have volumes that this one has never had.
        let known: Set<VolumeID> = Set(trash.volumeNames.keys)
        let all: [Backup] = try await list([Backup].self, "backup", "ls") ?? []
        let backups: [Backup] = all.filter { !known.isDisjoint(with: $0.volumeIDs) && !$0.isOfWholeStack }
        guard !backups.isEmpty else { return .nothingToActOn }
        let backup = backups[choice % backups.count]
        let names = backup.volumeIDs.compactMap { trash.volumeNames[$0] }
        let service = records.services.first { $0.metadata.name == backup.service }?.metadata.name
        let users = records.machines.filter { $0.spec.volumes.contains { names.contains($0.volume) } }
        for machine in users where service == nil && machine.spec.service == nil {
            for name in names { _ = try await run("volume detach \(name) \(machine.metadata.name)", on: host) }
        }
        for name in names {
            ledger.admitEarlier(name)
            if discards { trash.dispose(of: name) }
            if let id = records.volumes.first(where: { $0.metadata.name == name })?.metadata.id { giveUpCopies(of: id) }
        }
        let target = service.map { "--service \($0)" } ?? "--volumes-only --replace"
        return try await run("backup restore \(backup.id) \(target) \(discards ? "--discard" : "")", on: host)
    }

    /// Removes a tenant whose volume is in the trash.
    mutating func removeTenant(_ name: String, on host: String) async throws -> Reply? {
        guard hosts.values.allSatisfy(\.isHealthy) else { return nil }
        var reply: Reply?
        for line in [
            "tenant create \(name)", "volume create \(name)-data --size 16M --tenant \(name)",
            "volume rm \(name)-data --tenant \(name)",
        ] {
            reply = try await run(line, on: host)
            guard reply?.code == 0 else { return reply }
        }
        let isKept = reply?.error.contains("is in the trash") == true
        if try await run("tenant rm \(name)", on: host)?.code != 0 {
            return try await run("tenant rm --force \(name)", on: host)
        }
        if isKept { throw Violation(.keepsData, "tenant rm has succeeded with volume \(name)-data in the trash") }
        return reply
    }

    /// Removes the backup store and adds it again, which must leave its backups.
    mutating func removeStore(on host: String) async throws -> Reply? {
        guard hosts.values.allSatisfy(\.isHealthy), let before = try await listBackups() else { return nil }
        stored.forgetListing()
        let reply = try await run("backup store rm store0", on: host)
        guard reply?.code == 0, try await addStore(at: store, on: host)?.code == 0, let after = try await listBackups(),
            let lost = before.first(where: { backup in !backup.scheduled && !after.contains { $0.id == backup.id } })
        else { return reply }
        throw Violation(.keepsData, "backup \(lost.id) of \(lost.vm) has gone with the record of its store")
    }
}
