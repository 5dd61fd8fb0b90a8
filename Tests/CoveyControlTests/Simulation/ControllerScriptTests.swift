import CoveyModel
import CoveyRepositories
import Testing

@Suite(.timeLimit(.minutes(10))) struct ControllerScriptTests {
    @Test("a leader that was frozen past its lease cannot commit, although nothing else has changed")
    func deposedLeader() {
        ClusterScript.play { cluster in
            cluster.world.chooseFault = { connection, transaction in
                guard transaction.writes(below: "reservation/") else { return nil }
                // The successor's write arrives after that of the old leader.
                if connection.node == 1 { cluster[1].freezeDaemon(for: .seconds(8)) }
                await cluster.world.time.sleep(milliseconds: connection.node == 1 ? 8000 : 6000)
                return nil
            }
            let id = try await cluster.run("vm")
            let bindings = cluster.world.commits.filter { $0.transaction.writes(below: "reservation/") }
            #expect(bindings.map(\.succeeded) == [false, true] && bindings.map { $0.node == 1 } == [true, false])
            #expect(cluster.isUntouched(id))
        }
    }

    @Test("after a leader dies at each step of a failover its successor waits again, and each VM moves once")
    func dyingLeaders() {
        ClusterScript.play { cluster in
            var ids: [MachineID] = []
            for number in 1...3 { ids.append(try await cluster.run("ha\(number)", on: 3)) }
            cluster.world.chooseFault = { $1.isFailover || $1.writes(below: "fenced/") ? .crash : nil }
            cluster[3].powerOff(for: .seconds(80))
            await cluster.wait(seconds: 80)
            let steps = cluster.fencings + cluster.failovers
            #expect(cluster.fencings.count == 1 && cluster.failovers.count == 3)
            #expect(zip(steps, steps.dropFirst()).allSatisfy { $1 - $0 >= ClusterScript.failoverWait })
            #expect(ids.allSatisfy { cluster.runs(of: $0).count == 2 && cluster.hosts(of: $0).count == 1 })
        }
    }

    @Test("a VM's whole lifecycle completes if each kind of write goes wrong once", arguments: WriteFault.allCases)
    func lifecycle(fault: WriteFault) {
        ClusterScript.play(nodes: 2) { cluster in
            let (world, seen) = (cluster.world, Shared<Set<[String]>>([]))
            world.chooseFault = { _, transaction in
                let shape = transaction.shape
                return !shape.isEmpty && seen.value.insert(shape).inserted ? fault : nil
            }
            func finish(atLeast writes: Int, _ step: String, _ isDone: () async throws -> Bool) async throws {
                try await cluster.wait(until: step, isDone)
                #expect(seen.value.count >= writes, "\(step)")
                seen.value = []
            }
            let id = try await cluster.create("vm")
            func machine() async throws -> VirtualMachine { try await cluster.records.machines.get(id) }
            try await finish(atLeast: 3, "it runs") { !cluster.hosts(of: id).isEmpty }
            for mode in [MigrationMode.live, .cold] {
                let source = cluster.hosts(of: id)
                try await finish(atLeast: 2, "it has moved \(mode)") {
                    guard cluster.hosts(of: id) == source else { return !cluster.hosts(of: id).isEmpty }
                    try await world.migrate(id, cluster.records, mode: mode)
                    return false
                }
            }
            await world.update(id) { $0.wanted = .stopped }
            try await finish(atLeast: 3, "it has stopped") { try await machine().status.phase == .stopped }
            #expect(cluster.hosts(of: id) == [])
            let request = try await machine().spec.startRequest + 1
            await world.update(id) { ($0.wanted, $0.startRequest) = (.running, request) }
            try await finish(atLeast: 2, "it runs again") { !cluster.hosts(of: id).isEmpty }
            await world.delete(id)
            try await finish(atLeast: 3, "it is gone") { try await cluster.records.machines.list().items.isEmpty }
        }
    }

    @Test("a create that is retried after a timeout gives one VM", arguments: [WriteFault.crash, .replyLost, .late])
    func retriedCreate(fault: WriteFault) {
        ClusterScript.play(nodes: 2) { cluster in
            cluster.world.chooseFault = { connection, _ in
                guard connection.node == nil else { return nil }
                cluster.world.chooseFault = nil
                return fault
            }
            let id = try await cluster.run("vm")
            await cluster.wait(seconds: 4)
            #expect(try await cluster.create("vm") == id && cluster.isUntouched(id))
            #expect(try await cluster.records.machines.list().items.map(\.metadata.id) == [id])
        }
    }

    enum Action: CaseIterable { case create, start, liveMigration, coldMigration }

    @Test("a delete before any write of another action removes the VM, and leaves nothing", arguments: Action.allCases)
    func racingDelete(action: Action) {
        ClusterScript.play(nodes: 2) { cluster in
            let world = cluster.world
            for position in 0... {
                let (name, writes) = ("vm\(position)", Shared(0))
                let existing = action == .create ? nil : try await cluster.run(name)
                if let existing, action == .start {
                    await world.update(existing) { $0.wanted = .stopped }
                    await cluster.wait(seconds: 1)
                }
                world.chooseFault = { connection, transaction in
                    guard connection.node != nil, !transaction.shape.isEmpty else { return nil }
                    writes.value += 1
                    if writes.value == position + 1,
                        let found = try? await cluster.records.machines.get(.standard, name)
                    {
                        await world.delete(found.metadata.id)
                    }
                    return nil
                }
                let id = if let existing { existing } else { try await cluster.create(name) }
                switch action {
                case .create: break
                case .start: await world.update(id) { ($0.wanted, $0.startRequest) = (.running, 9) }
                case .liveMigration: try await world.migrate(id, cluster.records, mode: .live)
                case .coldMigration: try await world.migrate(id, cluster.records, mode: .cold)
                }
                await cluster.wait(seconds: 6)
                guard writes.value > position else {
                    #expect(position >= 2 && cluster.hosts(of: id).count == 1, "without a delete it completes")
                    return
                }
                #expect(try await cluster.records.machines.list().items.isEmpty, "before write \(position)")
                #expect(world.nodes.allSatisfy { $0.vmms.isEmpty }, "before write \(position)")
            }
        }
    }

    @Test("a drain, a node's death and an urgent VM at once preempt no VM twice, and keep a required spread")
    func preemption() {
        ClusterScript.play(nodes: 4) { cluster in
            let web = ClusterScript.spec { ($0.priority, $0.spread) = (1, [GroupRule("web", required: true)]) }
            let (drained, lost) = (try await cluster.run("web1", on: 2, web), try await cluster.run("web2", on: 3, web))
            for (index, node) in [1, 1, 1, 4, 4].enumerated() {
                try await cluster.run(
                    "batch\(index)", on: node, ClusterScript.spec(isHA: false) { $0.preemptible = true })
            }
            cluster[3].powerOff(for: .seconds(45))
            try await cluster.records.nodes.update(nodeID(2)) { $0.spec.cordoned = true }
            try await cluster.wait(until: "the node is fenced") { !cluster.fencings.isEmpty }
            await cluster.wait(seconds: 11)
            try await cluster.world.migrate(drained, cluster.records, mode: .cold)
            await cluster.wait(seconds: 2)
            let urgent = try await cluster.create("urgent", ClusterScript.spec(cpus: 2) { $0.priority = 2 })
            await cluster.wait(seconds: 20)
            let (victims, hosts) = (cluster.world.victims, [drained, lost].flatMap(cluster.hosts))
            #expect(victims.count == 3 && Set(victims).count == 3)
            #expect(hosts.sorted() == [1, 4] && cluster.isUntouched(urgent))
        }
    }
}
