internal import CoveyModel

extension Verb {
    static let nodes: [Verb] = [
        Verb("node cordon", 1, "Nodes/Update") { draw in
            try draw.require(!draw.records.nodes.contains(where: \.spec.cordoned))
            return try draw.covey("node cordon \(try draw.node(isCordoned: false))")
        },
        Verb("node uncordon", 6, essential: true) { try $0.covey("node uncordon \(try $0.node(isCordoned: true))") },
        Verb("node drain", 5, "Nodes/Drain") { draw in
            try draw.require(!draw.records.nodes.contains(where: \.spec.cordoned))
            return try draw.step(.drain(try draw.member()))
        },
        Verb("node rm", 20, "Cluster/RemoveNode") { draw in
            try draw.require(draw.records.nodes.count >= 3)
            return try draw.step(.remove(try draw.node(isCordoned: true), force: false))
        },
        Verb("cluster leave", 6, "Cluster/Leave") { draw in
            try draw.require(draw.materials.isSimulated && draw.records.nodes.count >= 3)
            return Step(host: try draw.node(isCordoned: true), action: .leave)
        },
        Verb("node rm --force", 20, essential: true) { draw in
            try draw.require(draw.records.nodes.count >= 3)
            try draw.require(draw.hosts.values.contains(where: \.isLost) || draw.chance(15))
            return try draw.step(.remove(try draw.member { !$0.isOn }, force: true))
        },
        Verb("cluster join", 15, "Cluster/Join", essential: true) { draw in
            let outside = draw.hosts.filter { $0.value.isHealthy && !draw.records.members.contains($0.key) }
            return Step(host: try draw.pick(outside.keys.sorted()), action: .join)
        },
        Verb("node set --overcommit", 4) { draw in
            let node = try draw.pick(draw.records.nodes.sorted { $0.metadata.name < $1.metadata.name })
            let room = try draw.pick([1.5, 1.5, 2.5, 20]) * Double(Self.memory.bytes)
            let ratio = (room / Double(node.status.memory.bytes) * 10_000).rounded() / 10_000
            return try draw.covey("node set \(node.metadata.name) --overcommit memory=\(ratio)")
        },
        Verb("cluster hold", 1, "Cluster/Hold") { try $0.covey("cluster hold 30s") },
        Verb("doctor --recover", 8, "Monitoring/RecoverLeak") { draw in
            try draw.require(draw.mayHaveLeaks)
            return try draw.step(.recover(as: draw.name("found"), choice: try draw.pick(Array(0..<6))))
        },
        Verb("system shutdown", 4, "System/Shutdown") { try $0.fault(.shutDown) },
        Verb("cluster backup", 5, "System/Backup", essential: true) { draw in
            try draw.require(!draw.records.machines.isEmpty && (draw.backup == nil || draw.chance(10)))
            return try draw.step(.backUp)
        },
        Verb("back up what is about to change", 25, essential: true) { draw in
            let isNew = !draw.records.expendable.isSubset(of: draw.backup?.expendable ?? [])
            let isShort = draw.records.members.count < draw.hosts.count && draw.backup?.members != draw.records.members
            try draw.require(isNew || isShort)
            return try draw.step(.backUp)
        },
        Verb("cluster restore", 30, essential: true) { draw in
            guard let backup = draw.backup, draw.hosts.values.allSatisfy(\.isHealthy) else { throw Draw.Inapplicable() }
            let names = draw.records.machines.map(\.metadata.name) + draw.records.snapshots.map(\.metadata.name)
            let isKept = !backup.expendable.subtracting(draw.records.expendable).isDisjoint(with: names)
            try draw.require(draw.chance(isKept || backup.members != draw.records.members ? 60 : 8))
            return try draw.step(.restore)
        },
    ]

    /// Commands that are still running during the next steps, and steps that aim at them.
    static let overlaps: [Verb] = [
        Verb("vm migrate &", 10) { draw in
            let slow = draw.hosts.filter { $0.value.isSlow || !draw.materials.isSimulated }.keys
            let sources = draw.records.nodes.filter { slow.contains($0.metadata.name) }.map(\.metadata.id)
            let machine = try draw.machine {
                $0.pendingMigration == nil && $0.status.node.map(sources.contains) == true
            }
            let target = try draw.target(for: machine)
            return try draw.launch("vm migrate \(machine.metadata.name) --to \(target) --mode \(try draw.pick(modes))")
        },
        Verb("node drain &", 2) { draw in
            try draw.require(!draw.records.nodes.contains(where: \.spec.cordoned))
            return try draw.launch("node drain \(try draw.member())")
        },
        Verb("empty a node during a move", 40, essential: true) { draw in
            let machine = try draw.machine { $0.pendingMigration != nil }
            let ends = [machine.status.node, machine.pendingMigration?.target]
            let node = try draw.pick(ends.compactMap(draw.records.host))
            try draw.require(draw.hosts.values.allSatisfy(\.isServing))
            return draw.chance(70) ? try draw.step(.drain(node)) : Step(host: node, action: .shutDown)
        },
        Verb("slow down", 6) { draw in
            try draw.require(draw.materials.isSimulated)
            return Step(host: try draw.member { !$0.isSlow }, action: .event(.slowDown))
        },
        Verb("speed up", 1, essential: true) { try $0.repair(.speedUp, where: \.isSlow) },
    ]

    static let faults: [Verb] = [
        Verb("lose host", 3) { try $0.fault(.lose) },
        Verb("kill daemon", 2) { try $0.fault(.event(.killDaemon)) },
        Verb("power off", 4) { try $0.fault(.event(.powerOff)) },
        Verb("partition", 2) { try $0.fault(.event(.cut)) },
        Verb("fill disk", 2) { draw in
            try draw.require(draw.materials.isSimulated)
            return try draw.fault(.event(.fillDisk))
        },
        Verb("interrupt migration", 3) { draw in
            try draw.require(draw.hosts.values.allSatisfy(\.isHealthy))
            let machine = try draw.machine()
            let (target, mode) = (try draw.target(for: machine), try draw.pick(modes))
            let victim = draw.chance(70) ? target : draw.records.host(machine.status.node) ?? target
            let delay = try draw.pick(Array(1...160))
            return try draw.step(
                .interrupt(vm: machine.metadata.name, to: target, mode: mode, victim: victim, delay: delay))
        },
        Verb("wait", 20, essential: true) { draw in
            let isCalm = draw.hosts.values.allSatisfy(\.isServing)
            try draw.require(!isCalm || draw.chance(15))
            let seconds = isCalm ? 10 : try draw.pick([15, 40, 40, 180])
            return Step(host: try draw.pick(draw.hosts.keys.sorted()), action: .wait(seconds: seconds))
        },
        Verb("start", 18, essential: true) { try $0.repair(.start) { !$0.hasDaemon && !$0.isLost } },
        Verb("reconnect", 18, essential: true) { try $0.repair(.reconnect, where: \.isCut) },
        Verb("free disk", 12, essential: true) { try $0.repair(.freeDisk, where: \.isFull) },
    ]
}
