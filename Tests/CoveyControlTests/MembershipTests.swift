import CoveyModel
import CoveyRepositories
import CoveyTesting
import Testing

@Suite(.timeLimit(.minutes(10))) struct MembershipTests {
    private func node(_ number: Int, voter: Bool = false) -> Node {
        var node = Node.simulated("n\(number)", id: nodeID(number))
        node.status.address = NodeAddress(ip: .v4(IPv4Address(bits: UInt32(number))))
        (node.spec.voter, node.status.voter) = (voter, voter)
        return node
    }

    private func open() async throws -> Repositories {
        let now: @Sendable () -> Timestamp = { Timestamp(milliseconds: 1000) }
        return try await Repositories.open(MemoryStore(), ids: IdentifierSource(time: now), now: now)
    }

    @Test("voters go 1, 3, 5 as a cluster grows, and back as it shrinks")
    func voters() {
        var nodes = [node(1, voter: true)]
        func settle() -> Int {
            while let change = Voters.next(nodes, present: Set(nodes.map(\.metadata.id))),
                let index = nodes.firstIndex(where: { $0.metadata.id == change.node })
            { (nodes[index].spec.voter, nodes[index].status.voter) = (change.isVoter, change.isVoter) }
            return nodes.count(where: \.status.voter)
        }
        let growing = (2...7).map { number in
            nodes.append(node(number))
            return settle()
        }
        let shrinking = (1...6).map { _ in
            nodes.remove(at: nodes.lastIndex(where: \.spec.voter).flatMap { $0 > 0 ? $0 : nil } ?? 1)
            return settle()
        }
        #expect(growing == [1, 3, 3, 5, 5, 5] && shrinking == [5, 5, 3, 3, 1, 1])
    }

    @Test("no role changes while a voter is silent, another change is under way, or it would leave two voters")
    func caution() {
        let five = [node(1, voter: true), node(2, voter: true), node(3, voter: true), node(4), node(5)]
        #expect(Voters.next(five, present: Set((2...5).map(nodeID))) == nil)
        var changing = five
        changing[3].spec.voter = true
        #expect(Voters.next(changing, present: Set((1...5).map(nodeID))) == nil)
        #expect(Voters.next([node(1, voter: true), node(2), node(3)], present: [nodeID(1), nodeID(2)]) == nil)
    }

    @Test("only nodes whose etcd can join become voters, and one that was chosen before is a worker again")
    func etcdVersions() {
        var nodes = [node(1, voter: true), node(2), node(3), node(4)]
        nodes[0].status.etcd = "0.0.0.1:7445"
        for (index, version) in ["3.5.16", "3.4.23", "3.6.0", "3.7.1"].enumerated() {
            nodes[index].status.etcdVersion = version
        }
        let present = Set((1...4).map(nodeID))
        #expect(nodes.map { Voters.obstacle(for: $0, among: nodes) != nil } == [false, true, false, true])
        #expect(
            Voters.obstacle(for: nodes[1], among: nodes)?.contains("3.4.23 cannot join a cluster of etcd 3.5") == true)
        #expect(Voters.next(nodes, present: present) == nil)
        nodes[3].status.etcdVersion = nil
        #expect(Voters.next(nodes, present: present) ?? (nodeID(0), false) == (nodeID(3), true))
        nodes[1].spec.voter = true
        #expect(Voters.next(nodes, present: present) ?? (nodeID(0), true) == (nodeID(2), false))
    }

    @Test("a cluster is shrinking until its surplus voter has become a worker, and not while it grows")
    func shrinking() {
        var two = [node(1, voter: true), node(2, voter: true)]
        #expect(Voters.isShrinking(two) && !Voters.isShrinking(two + [node(3)]))
        two[1].spec.voter = false
        #expect(Voters.isShrinking(two))
        two[1].status.voter = false
        #expect(!Voters.isShrinking(two))
    }

    @Test("removing a node revokes its certificates, and none can be recorded for it afterwards")
    func revocation() async throws {
        let repositories = try await open()
        let (trust, gone) = (repositories.trust, try await repositories.nodes.register(node(1)))
        try await repositories.nodes.register(node(2))
        let certificates = (1...3).map { IssuedCertificate(serial: [$0], expiresAt: Timestamp(milliseconds: 2000)) }
        let expired = IssuedCertificate(serial: [9], expiresAt: Timestamp(milliseconds: 1))
        try await trust.record([certificates[0], expired], publicKey: "one", of: nodeID(1))
        try await trust.record([certificates[1]], publicKey: "one", of: nodeID(1))
        try await trust.record([certificates[2]], publicKey: "two", of: nodeID(2))
        try await NodeRemoval(gone, from: repositories).perform()
        #expect(try await trust.revoked() == Array(certificates.prefix(2)))
        #expect(try await trust.publicKey(of: nodeID(1)) == nil)
        await #expect(throws: CoveyError.self) { try await trust.record(certificates, publicKey: "one", of: nodeID(1)) }
        await #expect(throws: CoveyError.self) { try await repositories.nodes.register(node(1), isMember: true) }
    }

    @Test("a dissolved cluster keeps its nodes, but no voter, and nothing that would admit a host to the next one")
    func dissolution() async throws {
        let repositories = try await open()
        let nodes = repositories.nodes
        try await nodes.register(node(1))
        try await nodes.formCluster(id: "old")
        try await nodes.update(nodeID(1)) { $0.spec.voter = true }
        try await nodes.updateStatus(nodeID(1)) { status in
            status.voter = true
            status.etcd = "192.0.2.1:7445"
        }
        try await repositories.trust.record([], publicKey: "one", of: nodeID(1))
        try await repositories.trust.rotate(from: "A", to: "B")
        _ = try await repositories.joinTokens.create(id: "token", secret: "secret", ttl: .seconds(60), uses: 1)

        try await nodes.dissolveCluster()
        let kept = try await nodes.get(nodeID(1))
        #expect(!kept.spec.voter && !kept.status.voter && kept.status.etcd == nil)
        #expect(try await !nodes.isCluster())
        #expect(try await repositories.trust.publicKey(of: nodeID(1)) == nil)
        #expect(try await repositories.trust.rotation() == nil)
        #expect(try await repositories.joinTokens.list().isEmpty)
    }

    @Test("a rotation advances when every node has acknowledged its step, and restarts only before it signs")
    func rotation() async throws {
        let repositories = try await open()
        let trust = repositories.trust
        for number in 1...2 { try await repositories.nodes.register(node(number)) }
        try await trust.rotate(from: "A", to: "B")
        let abandoned = try #require(try await trust.rotation())
        try await trust.rotate(from: "AB", to: "C")
        var bundles: [String] = []
        while let step = try await trust.rotation(), bundles.count < 9 {
            bundles.append(step.bundle)
            try await trust.acknowledge(step, by: nodeID(1))
            try await trust.acknowledge(abandoned, by: nodeID(2))
            #expect(try await trust.rotation()?.step == step.step)
            if step.step != .trust { try await trust.rotate(from: step.bundle, to: "D") }
            try await trust.acknowledge(step, by: nodeID(2))
        }
        #expect(bundles == ["AC", "AC", "C"])
    }

    @Test("a restore raises the epochs of a cluster, and of no other store")
    func epochs() async throws {
        let repositories = try await open()
        let nodes = repositories.nodes
        try await nodes.register(node(1))
        try await nodes.raiseEpochs()
        #expect(try await repositories.fencing.beat(nodeID(1)) != nil)
        try await nodes.formCluster(id: "c")
        try await nodes.raiseEpochs()
        #expect(try await repositories.fencing.beat(nodeID(1)) == nil)
    }

    @Test("of many hosts that race for a token's last use one gets it, and a refused join uses nothing")
    func token() async throws {
        let repositories = try await open()
        let tokens = repositories.joinTokens
        _ = try await tokens.create(id: "id", secret: "hunter2", ttl: .seconds(60), uses: 2)
        try await tokens.enroll(node(1), id: "id", secret: "hunter2")
        try await tokens.enroll(node(1), id: "id", secret: "hunter2")
        var (namesake, neighbour) = (node(2), node(3))
        (namesake.metadata.name, neighbour.status.address) = ("n1", node(1).status.address)
        for (twin, reason) in [(namesake, "a node named n1"), (neighbour, "already has this address")] {
            let error = await #expect(throws: CoveyError.self) {
                try await tokens.enroll(twin, id: "id", secret: "hunter2")
            }
            #expect(error?.message.contains(reason) == true)
        }
        await withDiscardingTaskGroup { group in
            for number in 10..<20 {
                group.addTask { try? await tokens.enroll(node(number), id: "id", secret: "hunter2") }
            }
        }
        #expect(try await repositories.nodes.list().items.count == 2)
        #expect(try await tokens.list() == [])
        let stored = try await repositories.store.list("").entries.map { String(decoding: $0.value, as: UTF8.self) }
        #expect(!stored.joined().contains("hunter2"))
    }

    @Test("a node is removed only when all its VMs are being deleted, and leaves no key behind")
    func removal() async throws {
        let repositories = try await open()
        let lost = try await repositories.nodes.register(node(1))
        try await repositories.nodes.claim("n1", for: nodeID(1))
        let id = try await repositories.machines.create(
            .standard, name: "web", spec: MachineSpec(image: "x"), node: nodeID(1), requestID: "web"
        )
        .machine.metadata.id
        _ = try await repositories.runs.begin(id)
        let removal = NodeRemoval(lost, from: repositories)
        let error = await #expect(throws: CoveyError.self) { try await removal.check(isSilent: true) }
        #expect(error?.message == "node n1 still has vm web")
        let deletion = try await repositories.machines.updateSpec(id, kind: .deleteMachine) {
            $0.markDeleted(because: .requested)
        }
        .operation
        await #expect(throws: CoveyError.self) { try await removal.check(isSilent: false) }
        try await removal.check(isSilent: true)
        try await removal.perform()
        #expect(try await repositories.operations.get(try #require(deletion).metadata.id).status.state == .succeeded)
        #expect(
            try await repositories.store.list("").entries.map(\.key.text).filter {
                $0.contains("\(nodeID(1))") || $0.contains("n1")
            } == [])
    }
}
