import CoveyModel
import CoveyScheduler
import CoveyTesting
import Testing

func nodeID(_ number: Int) -> NodeID { NodeID(high: 0, low: UInt64(number)) }

func member(
    _ number: Int, cpus: Int = 8, gibibytes: Int64 = 8, labels: [String: String] = [:], _ held: [Reservation] = []
) -> ClusterView.Member {
    let node = Node.simulated(
        "n\(number)", id: nodeID(number), cpus: cpus, memory: .gibibytes(gibibytes), labels: labels)
    return ClusterView.Member(node: node, reservations: held)
}

func vm(_ number: Int, cpus: Int = 1, gibibytes: Int64 = 1, _ change: (inout Placement) -> Void = { _ in })
    -> Reservation
{
    var placement = Placement()
    change(&placement)
    return Reservation(
        machine: MachineID(high: 1, low: UInt64(number)), tenant: "t",
        resources: Resources(cpus: cpus, memory: .gibibytes(gibibytes), disk: .gibibytes(10)), placement: placement)
}

@Suite struct SchedulerTests {
    /// The node numbers that a series of VMs gets; 0 for one that has to wait.
    private func places(_ members: [ClusterView.Member], _ machines: [Reservation]) -> [Int] {
        var scheduler = Scheduler(ClusterView(members: members))
        return machines.map { machine in
            let decision = scheduler.schedule(Demand(machine))
            return (1...members.count).first { decision == .place(nodeID($0)) } ?? 0
        }
    }

    @Test("a preferred node is chosen unless it is unfit, or a strategy or a group rule says otherwise")
    func preference() {
        func choice(_ first: ClusterView.Member, _ machine: Reservation) -> NodeID? {
            Scheduler(ClusterView(members: [first, member(2)])).choose(for: Demand(machine), preferring: nodeID(1))
        }
        let busy = member(1, [vm(1, gibibytes: 5) { $0.spread = [GroupRule("web")] }])
        var cordoned = member(1)
        cordoned.node.spec.cordoned = true
        #expect(choice(busy, vm(2)) == nodeID(1))
        #expect(choice(cordoned, vm(2)) == nodeID(2))
        #expect(choice(busy, vm(2, gibibytes: 4)) == nodeID(2))
        #expect(choice(busy, vm(2) { $0.strategy = .mostAvailable }) == nodeID(2))
        #expect(choice(busy, vm(2) { $0.spread = [GroupRule("web")] }) == nodeID(2))
        #expect(choice(busy, vm(2, gibibytes: 9)) == nil)
    }

    private func spot(_ number: Int, cpus: Int = 1, gibibytes: Int64 = 1, priority: Int = 0) -> Reservation {
        vm(number, cpus: cpus, gibibytes: gibibytes) { ($0.preemptible, $0.priority) = (true, priority) }
    }

    @Test(
        "each strategy ranks the nodes in its way",
        arguments: [
            (PlacementStrategy.mostAvailable, [3, 3, 2, 3]), (.leastAvailable, [1, 1, 1, 2]),
            (.roundRobin, [3, 1, 2, 3]), (.lowestCost, [2, 2, 2, 2]),
        ])
    func strategies(strategy: PlacementStrategy, expected: [Int]) {
        let members = [
            member(1, labels: ["cost": "10"], [vm(1, gibibytes: 5)]),
            member(2, labels: ["cost": "9.5"], [vm(2, gibibytes: 2)]), member(3),
        ]
        #expect(places(members, (10..<14).map { vm($0) { $0.strategy = strategy } }) == expected)
    }

    @Test("of equal nodes, one that has the image wins")
    func image() {
        var (holder, new) = (vm(1), vm(3))
        holder.image = ImageID(high: 2, low: 1)
        new.image = holder.image
        #expect(places([member(1, [vm(2)]), member(2, [holder])], [new]) == [2])
    }

    @Test("a preferred spread evens a group out, and a required one makes the rest wait")
    func spread() {
        let members = [
            member(1, cpus: 64, gibibytes: 64, labels: ["rack": "a"]), member(2, labels: ["rack": "a"]),
            member(3, labels: ["rack": "b"]),
        ]
        func group(_ rule: GroupRule) -> [Int] { places(members, (1...6).map { vm($0) { $0.spread = [rule] } }) }
        #expect(group(GroupRule("web")) == [1, 2, 3, 1, 2, 3])
        #expect(group(GroupRule("web", required: true)) == [1, 2, 3, 0, 0, 0])
        #expect(group(GroupRule("web", domain: .rack, required: true)) == [1, 3, 0, 0, 0, 0])
    }

    @Test("a VM's required spread also binds later members that only prefer it, but no other tenant")
    func symmetry() {
        let strict = vm(1) { $0.spread = [GroupRule("db", required: true)] }
        var later = vm(2) { $0.spread = [GroupRule("db")] }
        #expect(places([member(1, [strict])], [later]) == [0])
        later.tenant = "other"
        #expect(places([member(1, [strict])], [later]) == [1])
    }

    @Test("a colocated group follows its first member, and leaves it only if the rule is preferred")
    func colocate() {
        for (required, expected) in [(true, [1, 1, 0]), (false, [1, 1, 2])] {
            let machines = (1...3).map { vm($0, gibibytes: 4) { $0.colocate = [GroupRule("app", required: required)] } }
            #expect(places([member(1), member(2)], machines) == expected)
        }
    }

    @Test("every node says why it cannot take a VM")
    func reasons() {
        var members = (1...10).map { member($0, labels: ["disk": "ssd"]) }
        members[0].isPresent = false
        members[1].node.spec.cordoned = true
        members[2].node.spec.taints = ["gpu", "spot"]
        members[3].node.metadata.labels = [:]
        members[4].node.status.drivers[0].available = false
        members[5].reservations = [vm(1, gibibytes: 7)]
        members[6].reservations = [vm(2, cpus: 8)]
        members[7].node.status.disk = .gibibytes(5)
        members[7].node.spec.overcommit?.disk = 1
        var demand = Demand(vm(3, gibibytes: 2) { ($0.nodeLabels, $0.tolerations) = (["disk": "ssd"], ["spot"]) })
        demand.excluded[nodeID(9)] = "another VM publishes port 80"
        let verdicts = Scheduler(ClusterView(members: members)).explain(demand)
        let expected = [
            "it sends no heartbeats", "it is cordoned", "it has the taint gpu", "it lacks the label disk=ssd",
            "the qemu driver is unavailable on it", "not enough memory (needs 2", "not enough CPUs (needs 1, 0 free)",
            "not enough disk (needs 10", "another VM publishes port 80",
        ]
        for (verdict, reason) in zip(verdicts, expected) {
            #expect(verdict.reason?.hasPrefix(reason) == true, "\(verdict)")
        }
        #expect(verdicts.filter(\.chosen) == [NodeVerdict(node: "n10", reason: nil, chosen: true)])
    }

    @Test("a VM whose disk is on a cordoned node restarts there, and nowhere else")
    func bound() {
        var home = member(1, [vm(1, gibibytes: 7), vm(2, cpus: 0, gibibytes: 0)])
        home.node.spec.cordoned = true
        var scheduler = Scheduler(ClusterView(members: [home, member(2)]))
        var (large, small) = (Demand(vm(2, gibibytes: 2)), Demand(vm(2)))
        (large.boundTo, small.boundTo) = (nodeID(1), nodeID(1))
        #expect(scheduler.schedule(large) == .wait)
        #expect(scheduler.schedule(small) == .place(nodeID(1)))
    }

    @Test("preemption stops the fewest VMs, and of those the least important")
    func preemption() {
        let many = member(1, (1...8).map { spot($0) })
        let few = member(2, [spot(11, gibibytes: 4, priority: 5), spot(12, gibibytes: 4, priority: 1)])
        var scheduler = Scheduler(ClusterView(members: [many, few]))
        let decision = scheduler.schedule(Demand(vm(20, gibibytes: 4) { $0.priority = 9 }))
        #expect(decision == .preempt(nodeID(2), victims: [vm(12).machine]))
    }

    @Test("capacity that a preemption frees is not given to the victim that stopped first")
    func nomination() {
        var stopping = spot(2, gibibytes: 4)
        stopping.isEvicted = true
        var scheduler = Scheduler(ClusterView(members: [member(1, [vm(1, cpus: 0, gibibytes: 0), stopping])]))
        var victim = Demand(spot(1, gibibytes: 4))
        victim.boundTo = nodeID(1)
        let queue = Scheduler.ordered([victim, Demand(vm(3, gibibytes: 8) { $0.priority = 1 })])
        #expect(queue.map { scheduler.schedule($0) } == [.preempt(nodeID(1), victims: []), .wait])
    }

    @Test("bad rules and policies are refused with the form that is expected")
    func input() throws {
        #expect(GroupRule(text: "web:Rack,required") == GroupRule("web", domain: .rack, required: true))
        for text in ["", ":node", "web:row", "web,must", "web:node:x", "web,required,required"] {
            #expect(GroupRule(text: text) == nil, "\(text)")
        }
        #expect(try Overcommit(cpu: 2, disk: 3).applying("Memory=1.5, disk=none") == Overcommit(cpu: 2, memory: 1.5))
        for text in ["", "cpu", "cpu=0", "cpu=-1", "cpu=nan", "cpu=inf", "gpu=1", "cpu=1,"] {
            #expect(throws: CoveyError.self, "\(text)") { try Overcommit().applying(text) }
        }
        let both = vm(1) { ($0.spread, $0.colocate) = ([GroupRule("a", domain: .zone)], [GroupRule("a")]) }
        let error = #expect(throws: CoveyError.self) { try both.placement?.check() }
        #expect(error?.message == "--spread a:zone contradicts --colocate a")
    }
}
