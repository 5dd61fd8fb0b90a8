internal import CoveyModel
internal import CoveySystem

/// Carries out steps on a fleet, and checks the invariants after each.
struct Operator {
    let fleet: any Fleet
    /// A host that was lost and removed is no longer among them.
    var hosts: [String: HostState]
    private(set) var records = Records()
    var ledger = DataLedger()
    var moves = MoveCheck()
    var trash = TrashCheck()
    /// The copies of stacks whose fork has failed. What they hold was never acknowledged.
    var unfinished: Set<String> = []
    /// Whether a volume may be protected.
    var hasProtected = false
    /// The directory of the backup store.
    var store = ""
    var stored: StoreCheck = StoreCheck()
    private(set) var copies = CopyCheck()
    private var backups = BackupCheck()
    private var services = ServiceCheck()
    /// The records at the time of the backup; nil without one.
    private(set) var backedUp: Records?
    /// Whether something has happened that quarantines data.
    private(set) var mayHaveLeaks = false

    init(_ fleet: any Fleet) {
        self.fleet = fleet
        hosts = Dictionary(uniqueKeysWithValues: fleet.hosts.map { ($0, HostState()) })
    }

    /// A backup is restored only while all hosts are up.
    private var canRestore: Bool { backedUp != nil && hosts.values.allSatisfy(\.isHealthy) }

    private var backup: String { "\(fleet.directory)/backup" }

    var hasQuorum: Bool {
        records.nodes.isEmpty || records.members.count { hosts[$0]?.reachesStore == true } * 2 > records.nodes.count
    }

    /// The hosts from which a VM may have failed over.
    private var faulty: Set<String> {
        ledger.crashed.union(hosts.filter { !$0.value.isServing }.keys).intersection(records.members)
    }

    /// Carries out a step, unless it makes no sense in this state. Returns nil if it did not run a command.
    mutating func perform(_ step: Step) async throws -> Reply? {
        guard step.crowdsDisks else { return try await carryOut(step) }
        let crowded = records.members.filter { hosts[$0]?.isHealthy == true }
        for host in crowded { try await apply(.crowdDisk, to: host) }
        let reply = try await carryOut(step)
        try await fleet.pass(.seconds(2))
        for host in crowded { try await apply(.freeDisk, to: host) }
        return reply
    }

    /// A command has ended the replication and the backups of a volume.
    mutating func giveUpCopies(of volume: VolumeID) {
        copies.forget(volume)
        backups.forget(volume)
    }

    private mutating func carryOut(_ step: Step) async throws -> Reply? {
        let host = step.host
        switch step.action {
        case .covey(_, let effect): return try await command(step, effect)
        case .feed(let text, let words, let effect): return try await feed(text, to: words, effect, on: host)
        case .apply(let file): return try await apply(file, on: host)
        case .restoreVolumes(let choice, let discards):
            return try await restoreVolumes(choice, discards: discards, on: host)
        case .backUpStack(let stack): return try await backUp(stack: stack, on: host)
        case .restoreStack(let stack, let mode): return try await restore(stack: stack, mode, on: host)
        case .restoreElsewhere(let stack): return try await restoreElsewhere(stack: stack, on: host)
        case .takeFromTrash(let choice, let name): return try await takeFromTrash(choice, as: name, on: host)
        case .removeTenant(let name): return try await removeTenant(name, on: host)
        case .removeStore: return try await removeStore(on: host)
        case .cancelOperation(let choice): return try await cancelOperation(choice, on: host)
        case .leave: return try await remove(host, force: false, step)
        case .launch(let words):
            if hosts[host]?.isServing == true, hasQuorum { try await fleet.launch(words, on: host) }
        case .replace(let replacement): return try await replace(replacement, on: host)
        case .addStore(let directory): return try await addStore(at: directory, on: host)
        case .lose: try await lose(host)
        case .write(let marker, let disk, let vm): try await write(marker, to: disk, of: vm)
        case .wait(let seconds): try await fleet.pass(.seconds(seconds))
        case .event(let event): try await apply(event, to: host)
        case .drain(let node): return try await drain(node, step)
        case .remove(let node, let force): return try await remove(node, force: force, step)
        case .interrupt(let vm, _, _, let victim, let delay):
            guard hosts[victim]?.isServing == true, let machine = records.machine(vm) else { return nil }
            // It may move and fail over within this one step.
            ledger.admitFailover(of: machine, in: records)
            try await fleet.doom(victim, delay: delay)
            let reply = try await run(step)
            try await apply(.powerOff, to: victim)
            return reply
        case .recover(let name, let choice): return try await recover(choice, as: name, on: host)
        case .shutDown:
            let isPlanned = hosts[host]?.isHealthy == true && hasQuorum
            let reply = try await run(step)
            try await apply(.stopDaemon, to: host)
            try await apply(.powerOff, to: host, isPlanned: isPlanned && reply?.code != nil)
            return reply
        case .join:
            guard !records.members.contains(host), let member = records.members.first,
                hosts.values.allSatisfy(\.isHealthy)
            else { return nil }
            try await fleet.join(host, through: member)
        case .backUp:
            guard hosts[host]?.isServing == true, hasQuorum else { return nil }
            try removeFile(backup)
            let start = fleet.now
            let reply = try await fleet.covey(["cluster", "backup", backup], on: host)
            backedUp = reply.code == 0 ? records : nil
            ledger.noteBackup(of: records, at: start)
            return reply
        case .restore:
            guard canRestore, records.members.contains(host) else { return nil }
            try await fleet.awaitLaunched()
            try await check()
            for member in records.members { try await apply(.stopDaemon, to: member) }
            try await fleet.restore(backup, on: host)
            ledger.noteRestore()
            // The restored record is that of a replaced volume. Its successor's data is in quarantine.
            for volume in backedUp?.volumes ?? []
            where records.volumes.contains(where: {
                $0.metadata.name == volume.metadata.name && $0.metadata.id != volume.metadata.id
            }) { ledger.abandon(volume.metadata.name) }
            for name in stored.reused { ledger.abandon(name) }
            stored.noteRestore()
            mayHaveLeaks = true
            for member in records.members { try await apply(.start, to: member) }
            try await fleet.pass(.seconds(10))
            moves = MoveCheck()
            copies = CopyCheck()
            backups.noteRestore()
            trash.noteRestore()
            _ = try await observe(checksMoves: false)
        }
        return nil
    }

    /// Checks data at once, and gives the records time to become true.
    mutating func check() async throws {
        try await fleet.pass(.seconds(1))
        try await eventually { me in
            let files = HostFiles(of: me.fleet.hosts, in: me.fleet.directory)
            try me.ledger.checkCopies(me.records, files)
            try await me.checkTrash(files)
            try StatusCheck(fleet: me.fleet, records: me.records, hosts: me.hosts, files: files).run()
            try await me.checkBackups()
            // No earlier: a fenced node is ready again a moment before its VMs have restarted or failed over.
            for node in me.records.nodes where node.isReady && me.hosts[node.metadata.name]?.isHealthy == true {
                me.ledger.crashed.remove(node.metadata.name)
            }
        }
    }

    private mutating func checkBackups() async throws {
        try backups.checkSchedules(records)
        let claimants = records.machines.filter { machine in
            machine.isBackedUp && records.host(machine.status.node).flatMap { hosts[$0]?.isHealthy } == true
        }
        let hasBackups: Bool =
            records.machines.contains { $0.spec.backups != nil }
            || records.stackRecords.contains { $0.status.operation != nil }
        guard hasBackups || !claimants.isEmpty, let listed = try await listBackups() else { return }
        for machine in claimants { try backups.check(machine, in: records, against: listed) }
        try await checkStore(listed)
    }

    /// Observes the cluster until a check passes. Without a quorum only double runs are looked for.
    mutating func eventually(_ check: (inout Operator) async throws -> Void) async throws {
        let start = (fleet.now, ContinuousClock.now)
        while try await observe() {
            do { return try await check(&self) } catch let violation as Violation {
                if fleet.isOverdue(since: start) { throw violation }
            }
            try await fleet.pass(.seconds(4))
        }
    }

    mutating func apply(_ event: HostEvent, to host: String, isPlanned: Bool = false) async throws {
        guard var state = hosts[host] else { return }
        state.apply(event)
        guard state != hosts[host] else { return }
        try await fleet.apply(event, to: host)
        hosts[host] = state
        if !state.isHealthy { services = ServiceCheck() }
        if event == .start { mayHaveLeaks = true }
        if [.killDaemon, .powerOff, .cut].contains(event), !isPlanned { ledger.crashed.insert(host) }
        if !hasQuorum { ledger.crashed.formUnion(hosts.filter(\.value.isOn).keys) }
    }

    private mutating func observe(checksMoves: Bool = true) async throws -> Bool {
        if let violation = try fleet.violation() { throw violation }
        let start = fleet.now
        guard hasQuorum, let new = try await read() else { return false }
        if checksMoves { try moves.run(new, after: records, crashed: faulty) }
        try services.run(new, isCalm: faulty.isEmpty && hosts.values.allSatisfy(\.isHealthy))
        try copies.run(new, after: records, faulty: faulty.union(hosts.filter(\.value.isFull).keys)) { [fleet] in
            HostFiles(of: fleet.hosts, in: fleet.directory)
        }
        backups.observe(new)
        ledger.observe(new, after: records)
        let old = records
        records = new
        for machine in records.machines where machine.status.phase == .running {
            guard let host = records.host(machine.status.node), hosts[host]?.isServing == true,
                let markers = try await fleet.markers(of: machine, on: host)
            else { continue }
            for (serial, disk) in records.disks(of: machine) {
                guard let marker = markers[serial] else { continue }
                guard marker != StoreCheck.foreignMarker else {
                    throw Violation(.separatesSeries, "\(disk) has the data of a second cluster")
                }
                try ledger.check(marker, on: disk, of: machine.metadata.name, at: fleet.now)
            }
        }
        stored.observe(new, ledger, at: fleet.now)
        try trash.observe(new, after: old, ledger, at: start)
        for name in unfinished.flatMap(new.belongings) { trash.dispose(of: name) }
        return true
    }

    /// A host that was a member at the last look may have been removed since.
    func read() async throws -> Records? {
        for host in fleet.hosts where hosts[host]?.isServing == true {
            if let records = try await fleet.records(from: host, withOperations: false) { return records }
        }
        return nil
    }

    func run(_ step: Step) async throws -> Reply? {
        guard hosts[step.host]?.isServing == true && hasQuorum || step.words.first == "system" else { return nil }
        let reply = try await fleet.covey(step.words, on: step.host)
        if reply.code == 0 { try await checkClaims(of: step, reply) }
        return reply
    }

    func run(_ line: String, on host: String) async throws -> Reply? {
        try await run(Step(host: host, action: .covey(line.split(separator: " ").map(String.init), .nothing)))
    }

    private mutating func write(_ marker: String, to disk: String, of vm: String) async throws {
        guard let machine = records.machine(vm), let host = records.host(machine.status.node),
            let serial = records.disks(of: machine).first(where: { $0.value == disk })?.key, hasQuorum
        else { return }
        let isAcknowledged = try await fleet.write(marker, to: serial, of: machine, on: host)
        ledger.note(write: marker, to: disk, isAcknowledged: isAcknowledged, at: fleet.now)
    }

    private mutating func recover(_ choice: Int, as name: String, on host: String) async throws -> Reply? {
        guard hosts[host]?.isServing == true, hasQuorum else { return nil }
        let leaks = try await fleet.covey(["doctor", "--leaks", "-q"], on: host).output.split(separator: "\n")
        guard !leaks.isEmpty else { return Reply(code: 3, output: "", error: "error: there is no leak") }
        let leak = String(leaks[choice % leaks.count])
        ledger.noteRecovery(of: leak, as: name)
        return try await fleet.covey(["doctor", "--leaks", "--recover", leak, "--as", name], on: host)
    }
}
