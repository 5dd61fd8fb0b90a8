import CoveyModel
import CoveyRepositories
import Testing

/// What the cluster does about the faults of etcd. `CoveyEtcdStoreTests` shows that etcd fails in these ways.
@Suite(.timeLimit(.minutes(10))) struct StoreFaultScriptTests {
    @Test("a store leader that dies among many placements loses no VM, and placement resumes within 3 s")
    func leaderKilled() {
        ClusterScript.play { cluster in
            let (bindings, killedAt) = (Shared(0), Shared(Duration.zero))
            cluster.world.chooseFault = { _, transaction in
                guard transaction.writes(below: "reservation/") else { return nil }
                bindings.value += 1
                if bindings.value == 3 {
                    killedAt.value = cluster.now
                    cluster.world.stopStore(for: .milliseconds(1500))
                }
                return [3: .replyLost, 4: .requestLost, 5: .late][bindings.value]
            }
            let ids = try await withThrowingTaskGroup(of: MachineID.self) { group in
                for number in 1...12 {
                    group.addTask {
                        // In waves, because VMs that arrive together share their transactions.
                        await cluster.wait(seconds: (number - 1) / 4)
                        return try await cluster.create("vm\(number)")
                    }
                }
                return try await group.reduce(into: [MachineID]()) { $0.append($1) }
            }
            await cluster.wait(seconds: 6)
            let resumed = try #require(cluster.times { $0.writes(below: "reservation/") }.first { $0 > killedAt.value })
            #expect(bindings.value > 5 && resumed - killedAt.value <= .seconds(3))
            #expect(ids.count(where: cluster.isUntouched) == 9)
            #expect(try await cluster.records.machines.list().items.count { $0.status.unscheduled != nil } == 3)
        }
    }

    @Test(
        "a paused store gets no node fenced, and stops HA VMs only if it outlasts the timeout", arguments: [2, 5, 20])
    func paused(seconds: Int) {
        ClusterScript.play { cluster in
            let ha = try await cluster.run("ha", on: 3)
            cluster.world.stopStore(for: .seconds(seconds))
            await cluster.wait(seconds: seconds + 16)
            #expect(cluster.fencings == [])
            #expect(cluster.history(of: ha) == (seconds < 11 ? [3] : [3, 3]) && cluster.hosts(of: ha) == [3])
        }
    }

    @Test("a store member that serves reads and leases but commits nothing renews no deadline", arguments: [6, 20])
    func minorityLeader(secondsAttached: Int) {
        ClusterScript.play { cluster in
            let (ha, start) = (try await cluster.run("ha", on: 3), cluster.now)
            cluster[3].faults.writesLostUntil = start + .seconds(secondsAttached)
            await cluster.wait(seconds: secondsAttached + 8)
            #expect(secondsAttached < 11 ? cluster.isUntouched(ha) : cluster.wasKilledInTime(ha, after: start))
            #expect(cluster.fencings == [] && cluster.hosts(of: ha) == [3])
        }
    }

    @Test(
        "in a partition the majority keeps placing VMs, and takes over those of the minority",
        arguments: [(3, [3], false), (3, [3], true), (5, [1, 2], false), (5, [4, 5], true)])
    func partition(nodes: Int, minority: [Int], isOneWay: Bool) {
        ClusterScript.play(nodes: nodes) { cluster in
            let safe = try await cluster.run("safe", on: nodes == 3 ? 2 : 3)
            var lost: [MachineID] = []
            for node in minority { lost.append(try await cluster.run("lost\(node)", on: node)) }
            let (start, end) = (cluster.now, cluster.now + .seconds(45))
            for faults in minority.map({ cluster[$0].faults }) {
                if isOneWay { faults.repliesLostUntil = end } else { faults.cutUntil = end }
            }
            let new = try await cluster.run("new")
            try await cluster.wait(until: "they run again") { lost.allSatisfy { cluster.runs(of: $0).count == 2 } }
            #expect(cluster.now < end && cluster.isUntouched(safe))
            #expect(lost.allSatisfy { cluster.wasKilledInTime($0, after: start) })
            #expect(Set((lost + [new]).flatMap(cluster.hosts)).isDisjoint(with: minority))
        }
    }

    @Test("a store outage stops only HA VMs, which restart once; under a hold nothing stops", arguments: [false, true])
    func outage(isHeld: Bool) {
        ClusterScript.play { cluster in
            let ha = try await cluster.run("ha", on: 2)
            let kept = try await cluster.run("kept", on: 2, ClusterScript.spec(isHA: false))
            if isHeld { try await cluster.records.fencing.hold(for: .seconds(60)) }
            await cluster.wait(seconds: 4)
            let start = cluster.now
            cluster.world.stopStore(for: .seconds(40))
            await cluster.wait(seconds: 70)
            #expect(cluster.isUntouched(kept) && cluster.fencings == [] && cluster.hosts(of: ha) == [2])
            #expect(isHeld ? cluster.isUntouched(ha) : cluster.wasKilledInTime(ha, after: start))
            #expect(cluster.runs(of: ha).count == (isHeld ? 1 : 2))
        }
    }

    @Test("a node whose watch was overtaken by a compaction lists again, and misses no change")
    func compaction() {
        ClusterScript.play(nodes: 2) { cluster in
            let old = try await cluster.run("old", on: 2)
            cluster[2].cut(for: .seconds(5))
            let new = [try await cluster.create("first", on: 2), try await cluster.create("second", on: 2)]
            await cluster.world.delete(old)
            try await cluster.world.compact()
            await cluster.wait(seconds: 8)
            #expect(cluster.world.counts["compacted watch"] != nil)
            #expect(new.allSatisfy(cluster.isUntouched) && cluster.hosts(of: old) == [])
        }
    }
}
