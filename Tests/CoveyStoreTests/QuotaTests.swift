import CoveyModel
import CoveyRepositories
import CoveyTesting
import Testing

extension Fixture {
    fileprivate func limit(_ quota: Amounts) async throws {
        try await repositories.tenants.setQuota(of: .standard) { $0 = quota }
    }

    fileprivate func usage() async throws -> Amounts { try await repositories.tenants.get(.standard).status.usage }

    fileprivate func refusal(_ body: () async throws -> Any) async -> String? {
        do { _ = try await body() } catch let error as CoveyError where error.code == .exhausted {
            return error.message
        } catch {
            Issue.record(error)
        }
        return nil
    }
}

@Suite(.timeLimit(.minutes(10))) struct QuotaTests {
    @Test("200 concurrent creates and forks through three daemons that lose replies give exactly the quota of 50")
    func race() async throws {
        let fixture = try await Fixture()
        let source = try await fixture.create("source")
        try await fixture.limit([.vms: 50])
        var daemons: [Repositories] = []
        for number in UInt64(1)...3 {
            let store = UncertainStore(fixture.store, seed: TestSeed.value &+ number, perCent: 5)
            daemons.append(try await .open(store, ids: IdentifierSource(time: fixture.time.now), now: fixture.time.now))
        }
        let request = ForkRequest(template: TemplateID(high: 1, low: 1), names: [])
        let made = try await withThrowingTaskGroup(of: MachineID?.self) { [daemons] group in
            for number in 0..<200 {
                group.addTask {
                    let (machines, name) = (daemons[number % 3].machines, "vm\(number)")
                    do {
                        if number % 2 == 0 {
                            let writer = machines.writer(for: source.metadata.id, on: fixture.node)
                            return try await writer.createCopy(of: source, named: name, for: request).machine.metadata
                                .id
                        }
                        return try await machines.create(
                            .standard, name: name, spec: source.spec, node: nil, requestID: name
                        ).machine.metadata.id
                    } catch let error as CoveyError where error.code == .exhausted { return nil }
                }
            }
            return try await group.reduce(into: [MachineID]()) { if let id = $1 { $0.append(id) } }
        }
        #expect(made.count == 49)
        #expect(try await fixture.machines.list().items.count == 50)
        try await withThrowingDiscardingTaskGroup { [daemons] group in
            for (number, id) in made.prefix(30).enumerated() {
                group.addTask { try await daemons[number % 3].machines.remove(id) }
            }
        }
        #expect(try await fixture.usage()[.vms] == 20)
        #expect(try await fixture.usage() == fixture.repositories.tenants.recount(.standard))
    }

    @Test("the error names limit, usage and request; a repeat, a shrink and a delete pass at a full quota")
    func edge() async throws {
        let fixture = try await Fixture()
        let id = try await fixture.create("one").metadata.id
        try await fixture.limit([.vms: 2, .cpus: 4])
        let second = try await fixture.create("two")
        #expect(
            await fixture.refusal { try await fixture.create("three") }
                == "tenant default would exceed its vms quota: limit 2, in use 2, requested 1")
        #expect(try await fixture.create("two").metadata.id == second.metadata.id)
        #expect(
            await fixture.refusal { try await fixture.machines.updateSpec(id) { $0.cpus = 4 } }?.hasSuffix(
                "limit 4, in use 2, requested 3") == true)
        _ = try await fixture.machines.updateSpec(id) { $0.cpus = 3 }
        try await fixture.limit([.vms: 0, .cpus: 0])
        _ = try await fixture.machines.updateSpec(id) { ($0.cpus, $0.wanted) = (2, .stopped) }
        try await fixture.machines.remove(id)
        #expect(try await fixture.usage()[.cpus] == 1)
        try await fixture.limit([:])
        _ = try await fixture.create("three")
        #expect(try await fixture.usage()[.vms] == 2)
    }

    @Test("every item is enforced")
    func items() async throws {
        let fixture = try await Fixture()
        let (repositories, node) = (fixture.repositories, fixture.node)
        func vm(_ name: String, _ change: (inout MachineSpec) -> Void = { _ in }) async throws -> Any {
            var spec = MachineSpec(image: "debian")
            change(&spec)
            return try await fixture.machines.create(.standard, name: name, spec: spec, node: node, requestID: name)
        }
        func image(_ name: String) async throws -> Image {
            try await repositories.images.create(
                .standard, name: name, spec: ImageSpec(source: .builtIn), node: node, requestID: name
            ).image
        }
        func expect(_ item: QuotaItem, _ limit: Int64, _ body: () async throws -> Any) async throws {
            try await fixture.limit([item: limit])
            #expect(await fixture.refusal(body)?.contains(item.option) == true, "\(item)")
            try await fixture.limit([item: Int64.max])
            #expect(await fixture.refusal(body) == nil, "\(item)")
        }
        try await expect(.memory, 1 << 20) { try await vm("a") }
        try await expect(.vmsPerNode, 1) { try await vm("b") }
        try await expect(.priority, 5) {
            try await vm("c") {
                $0.placement = Placement(); $0.placement?.priority = 6
            }
        }
        try await expect(.disk, 31 << 30) {
            try await repositories.volumes.create(
                .standard, name: "v", spec: VolumeSpec(size: .gibibytes(2)), node: node, requestID: "v")
        }
        try await expect(.networks, 0) {
            try await repositories.networks.create(
                .standard, NetworkRequest(name: "n", block: AddressBlock("10.1.0.0/16")), requestID: "n")
        }
        try await expect(.ports, 0) {
            try await vm("d") {
                $0.ports = [
                    PublishedPort(bind: .v4(IPv4Address(bits: 0)), hostPort: 80, guestPort: 80, transport: .tcp)
                ]
            }
        }
        try await expect(.images, 0) { try await image("first") }
        try await fixture.limit([.storage: 100])
        let first = try await image("first").metadata.id
        try await expect(.storage, 100) {
            try await repositories.images.updateStatus(first) { $0.allocated = ByteCount(150) }
        }
        #expect(try await fixture.usage()[.storage] == 150)
        try await expect(.storage, 100) { try await image("second") }
        #expect(try await fixture.usage() == repositories.tenants.recount(.standard))
    }

    @Test(
        "a first resource creates its tenant, which cannot be removed until it is empty, and older tenants are migrated"
    )
    func tenants() async throws {
        let fixture = try await Fixture()
        let (tenants, ci) = (fixture.repositories.tenants, try Tenant("ci"))
        func create(_ request: String) async throws -> MachineID {
            try await fixture.machines.create(
                ci, name: "a", spec: MachineSpec(image: "x"), node: nil, requestID: request
            ).machine.metadata.id
        }
        await #expect(throws: CoveyError.self) { try await tenants.setQuota(of: ci) { $0[.vms] = 1 } }
        let id = try await create("1")
        #expect(try await tenants.list() == [ci, .standard])
        let refusal = await #expect(throws: CoveyError.self) { try await tenants.remove(ci) }
        #expect(refusal?.message == "tenant ci still has 1 vm")
        try await tenants.resetUsage()
        #expect(try await tenants.get(ci).status.usage[.vms] == 1)
        try await fixture.machines.remove(id)
        try await tenants.remove(ci)
        #expect(try await tenants.list() == [.standard])
        _ = try await create("2")
        #expect(try await tenants.list() == [ci, .standard])
    }
}
