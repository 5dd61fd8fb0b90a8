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
        Verb("node rm --force", 5) { draw in
            try draw.require(draw.records.nodes.count >= 3)
            return try draw.step(.remove(try draw.member { !$0.isOn }, force: true))
        },
        Verb("cluster join", 15, "Cluster/Join", essential: true) { draw in
            let outside = draw.hosts.filter { $0.value.isHealthy && !draw.records.members.contains($0.key) }
            return Step(host: try draw.pick(outside.keys.sorted()), action: .join)
        },
        Verb("cluster hold", 1, "Cluster/Hold") { try $0.covey("cluster hold 30s") },
        Verb("doctor --recover", 8, "Monitoring/RecoverLeak") { draw in
            try draw.require(draw.mayHaveLeaks)
            return try draw.step(.recover(as: draw.name("found"), choice: try draw.pick(Array(0..<6))))
        },
        Verb("system shutdown", 4, "System/Shutdown") { try $0.fault(.shutDown) },
        Verb("cluster backup", 5, "System/Backup", essential: true) { draw in
            try draw.require(!draw.records.machines.isEmpty && (!draw.hasBackup || draw.chance(10)))
            return try draw.step(.backUp)
        },
        Verb("cluster restore", 4) { draw in
            try draw.require(draw.hasBackup)
            return try draw.step(.restore)
        },
    ]

    static let faults: [Verb] = [
        Verb("kill daemon", 2) { try $0.fault(.event(.killDaemon)) },
        Verb("power off", 4) { try $0.fault(.event(.powerOff)) },
        Verb("partition", 2) { try $0.fault(.event(.cut)) },
        Verb("fill disk", 2) { draw in
            try draw.require(draw.materials.canFillDisks)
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
        Verb("start", 18, essential: true) { try $0.repair(.start) { !$0.hasDaemon } },
        Verb("reconnect", 18, essential: true) { try $0.repair(.reconnect, where: \.isCut) },
        Verb("free disk", 12, essential: true) { try $0.repair(.freeDisk, where: \.isFull) },
    ]
}
