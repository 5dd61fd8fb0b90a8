import CoveyControl
import CoveyModel
import CoveyRepositories
import Testing

@Suite(.timeLimit(.minutes(10))) struct NodeFaultScriptTests {
    @Test("a node that is cut off kills its HA VM, which starts elsewhere after the wait; it cleans up when it returns")
    func cutOff() {
        let traces = (0..<2).map { _ in
            ClusterScript.play { cluster in
                let ha = try await cluster.run("ha", on: 3)
                let (kept, start) = (try await cluster.run("kept", on: 3, ClusterScript.spec(isHA: false)), cluster.now)
                cluster[3].cut(for: .seconds(35))
                await cluster.wait(seconds: 30)
                let (fenced, moved) = (try #require(cluster.fencings.first), try #require(cluster.failovers.first))
                #expect(cluster.wasKilledInTime(ha, after: start) && moved - fenced >= ClusterScript.failoverWait)
                #expect(cluster.hosts(of: ha).count == 1 && cluster.hosts(of: ha) != [3])
                await cluster.wait(seconds: 10)
                #expect(try await cluster.records.fencing.marks().isEmpty && cluster.isUntouched(kept))
                #expect(try await cluster.records.runs.list(nodeID(3)).items.map(\.machine) == [kept])
            }
        }
        #expect(traces[0] == traces[1], "a script must replay exactly")
    }

    @Test("whichever second a cut heals in, the VM never runs twice, and runs in the end")
    func healing() {
        let histories = Shared<Set<[Int]>>([])
        for seconds in 0...30 {
            ClusterScript.play(nodes: 2, seed: UInt64(seconds)) { cluster in
                let ha = try await cluster.run("ha", on: 2)
                cluster[2].cut(for: .seconds(seconds))
                await cluster.wait(seconds: seconds + 6)
                #expect(cluster.hosts(of: ha).count == 1, "after a cut of \(seconds) s")
                #expect(cluster.fencings.count <= 1, "fenced again after a cut of \(seconds) s")
                histories.value.insert(cluster.history(of: ha))
            }
        }
        #expect(histories.value == [[2], [2, 2], [2, 1]])
    }

    @Test("a node that has deleted its mark is fenced again only if it stays silent for its timeout")
    func returning() {
        var planner = FailoverPlanner()
        func fences(at second: Int, isMarked: Bool = false) -> Bool {
            let terms = FenceTerms(timeout: .seconds(11), hold: .zero)
            let suspect = FailoverPlanner.Suspect(nodeID(2), terms: (terms, 1), mark: isMarked ? (2, false) : nil)
            return planner.plan([suspect], silent: 1, of: 3, at: .seconds(second)).fence != nil
        }
        let seen = [fences(at: 0), fences(at: 1, isMarked: true), fences(at: 8), fences(at: 18), fences(at: 19)]
        #expect(seen == [true, false, false, false, true])
    }

    @Test("the guard kills an HA VM in time while the daemon is frozen")
    func frozenDaemon() {
        ClusterScript.play(nodes: 2) { cluster in
            let (ha, start) = (try await cluster.run("ha", on: 2), cluster.now)
            cluster[2].freezeDaemon(for: .seconds(21))
            await cluster.wait(seconds: 30)
            #expect(cluster.wasKilledInTime(ha, after: start))
            #expect(cluster.runs(of: ha).count == 2 && cluster.hosts(of: ha).count == 1)
        }
    }

    @Test("while its guard is frozen or its host suspended a VM exists twice; the guard's next check kills the old one")
    func frozenGuard() {
        ClusterScript.play(nodes: 2) { cluster in
            let (ha, end) = (try await cluster.run("ha", on: 2), cluster.now + .seconds(60))
            cluster[2].freezeDaemonAndGuard(for: .seconds(60))
            // Without a reply from the store, only the deadline can tell the guard.
            cluster[2].cut(for: .seconds(62))
            await cluster.wait(seconds: 59)
            #expect(cluster.hosts(of: ha) == [2, 1])
            #expect(try await cluster.hasEvent("was fenced"))
            await cluster.wait(seconds: 2)
            let killed = try #require(cluster.runs(of: ha).first?.end)
            #expect(killed - end <= .milliseconds(SimulatedNode.guardInterval) && cluster.hosts(of: ha) == [1])
        }
    }

    @Test("VMs survive a daemon that is killed for 4 s, or stopped in order for 100 s", arguments: [false, true])
    func restart(isOrderly: Bool) {
        ClusterScript.play(nodes: 2) { cluster in
            let ha = try await cluster.run("ha", on: 2)
            if isOrderly { cluster[2].stopDaemon(for: .seconds(100)) } else { cluster[2].killDaemon(for: .seconds(4)) }
            await cluster.wait(seconds: isOrderly ? 130 : 30)
            #expect(cluster.isUntouched(ha) && cluster.fencings == [])
            await cluster.world.delete(ha)
            try await cluster.wait(until: "the new daemon stops it") { cluster.hosts(of: ha) == [] }
        }
    }

    @Test("a host that boots cut off starts nothing, and later only the VMs that are still its own")
    func reboot() {
        ClusterScript.play(nodes: 2) { cluster in
            let ha = try await cluster.run("ha", on: 2)
            let kept = try await cluster.run("kept", on: 2, ClusterScript.spec(isHA: false))
            cluster[2].powerOff(for: .seconds(2))
            cluster[2].cut(for: .seconds(35))
            await cluster.wait(seconds: 34)
            #expect(cluster[2].vmms.isEmpty)
            await cluster.wait(seconds: 8)
            #expect(cluster.history(of: ha) == [2, 1] && cluster.history(of: kept) == [2, 2])
        }
    }

    @Test("ten short cuts a minute restart nothing; a node that is fenced again and again takes no new VMs for a time")
    func flapping() {
        ClusterScript.play(nodes: 2) { cluster in
            let ha = try await cluster.run("ha", on: 2)
            try await cluster.run("ballast", on: 1, ClusterScript.spec(cpus: 2))
            func flap(times: Int, down: Int, up: Int) async {
                for _ in 0..<times {
                    cluster[2].cut(for: .seconds(down))
                    await cluster.wait(seconds: down + up)
                }
            }
            await flap(times: 10, down: 4, up: 2)
            #expect(cluster.isUntouched(ha) && cluster.fencings == [])
            await flap(times: 3, down: 14, up: 6)
            #expect(cluster.fencings.count == 3 && cluster.history(of: ha) == [2, 2, 2, 2])
            let (first, second) = (try await cluster.run("first"), try await cluster.create("second"))
            await cluster.wait(seconds: 100)
            #expect(cluster.hosts(of: first) == [1] && cluster.hosts(of: second) == [])
            await cluster.wait(seconds: 25)
            #expect(cluster.hosts(of: second) == [2])
        }
    }

    @Test("when three of four nodes vanish no VM fails over, neither of the first to leave nor of the last to return")
    func massFailure() {
        ClusterScript.play(nodes: 4) { cluster in
            var ids: [MachineID] = []
            for node in 2...4 { ids.append(try await cluster.run("ha\(node)", on: node)) }
            for node in 2...4 { cluster[node].cut(for: .seconds(64 - node)) }
            await cluster.wait(seconds: 70)
            #expect(cluster.fencings.count == 1, "its lease ends before the others")
            #expect(try await cluster.hasEvent("3 of 4 nodes are silent") && cluster.failovers == [])
            #expect(ids.map(cluster.history) == [[2, 2], [3, 3], [4, 4]])
        }
    }

    @Test("ten minutes of slow and lossy links get no node fenced and no VM killed")
    func lossyLinks() {
        ClusterScript.play(nodes: 2) { cluster in
            let ids = [try await cluster.run("one", on: 1), try await cluster.run("two", on: 2)]
            for node in 1...2 { cluster[node].faults.lossyUntil = cluster.now + .seconds(600) }
            await cluster.wait(seconds: 600)
            #expect(ids.allSatisfy(cluster.isUntouched) && cluster.fencings == [])
        }
    }

    @Test("a wall clock that jumps by hours kills no VM, and changes no wait of a failover")
    func wallClock() {
        ClusterScript.play { cluster in
            let ha = try await cluster.run("ha", on: 3)
            func strobe(seconds: Int) async {
                for second in 0..<seconds {
                    for node in 1...3 {
                        cluster[node].faults.wallClockOffset = .seconds(((second + node) % 3 - 1) * 3600)
                    }
                    await cluster.wait(seconds: 1)
                }
            }
            await strobe(seconds: 30)
            #expect(cluster.isUntouched(ha) && cluster.fencings == [])
            let start = cluster.now
            cluster[3].cut(for: .seconds(30))
            await strobe(seconds: 30)
            let (fenced, moved) = (try #require(cluster.fencings.first), try #require(cluster.failovers.first))
            #expect(cluster.wasKilledInTime(ha, after: start) && cluster.hosts(of: ha).count == 1)
            #expect(moved - fenced >= ClusterScript.failoverWait && moved - fenced < .seconds(15))
        }
    }

    @Test("a wall clock that is set back by an hour does not delay a restart")
    func backoff() {
        ClusterScript.play(nodes: 1) { cluster in
            let id = try await cluster.run("vm", on: 1)
            cluster[1].crashVMM(of: id)
            try await cluster.wait(until: "it backs off") {
                try await cluster.records.machines.get(id).status.phase == .stopped
            }
            #expect(cluster.hosts(of: id) == [])
            cluster[1].faults.wallClockOffset = .seconds(-3600)
            await cluster.wait(seconds: 3)
            #expect(cluster.hosts(of: id) == [1])
        }
    }

    @Test(
        "a failover waits for the whole deadline of a node whose clock is 5 % slower",
        arguments: [(100, 95), (105, 100)])
    func drift(leader: Int, lost: Int) {
        ClusterScript.play(nodes: 2) { cluster in
            (cluster[1].faults.clockRate, cluster[2].faults.clockRate) = (leader, lost)
            let ha = try await cluster.run("ha", on: 2)
            // The worst case: the node is fenced just after a heartbeat.
            cluster.world.chooseFault = { connection, transaction in
                guard connection.node == 2, transaction.success.contains(.delete("node/\(nodeID(2))/heartbeat")) else {
                    return nil
                }
                cluster.world.chooseFault = nil
                cluster[2].cut(for: .seconds(20))
                _ = try? await cluster.world.store.transact(Transaction(success: [.delete("presence/\(nodeID(2))")]))
                return nil
            }
            try await cluster.wait(until: "it has moved") { cluster.hosts(of: ha) == [1] }
            let (killed, moved) = (try #require(cluster.runs(of: ha).first?.end), try #require(cluster.failovers.first))
            let fenced = try #require(cluster.fencings.first)
            #expect(killed - fenced > .seconds(10) && killed < moved)
            #expect(
                (moved - fenced) * lost / 100 >= .seconds(13), "the timeout and the time to kill, on the slow clock")
        }
    }
}
