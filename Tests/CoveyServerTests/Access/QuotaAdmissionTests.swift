import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyScheduler
import Testing

@Suite("Quotas count real bytes, and refuse at once what they could never admit", .timeLimit(.minutes(10)))
struct QuotaAdmissionTests {
    private static func request(_ change: (inout MachineRequest) -> Void = { _ in }) -> MachineRequest {
        var request = MachineRequest(image: "base")
        request.program = Program(arguments: ["true"])
        change(&request)
        return request
    }

    @Test("a new restricted tenant has a limit on every counted item; default and older tenants get none")
    func defaults() async throws {
        try await TestCluster.with { cluster in
            let tenants = cluster.repositories.tenants
            try await cluster.local { _ = try await $0.tenants.create("created") }
            try await tenants.create(try Tenant("implicit"))
            try await tenants.create(try Tenant("older"))
            try await tenants.setReach(of: try Tenant("older"), AddressPolicy())
            try await cluster.local { _ = try await $0.tenants.setQuota(of: "implicit", [.vms: 9999]) }
            for tenant in ["invited", "implicit", "older", "default"] {
                _ = try await cluster.token("operator", in: tenant)
            }
            for tenant in ["created", "invited", "implicit"] {
                let quota = try await tenants.quota(of: tenant)
                #expect(QuotaItem.allCases.filter { $0.isCounted && quota[$0] == nil } == [], "\(tenant)")
            }
            #expect(try await tenants.quota(of: "implicit")[.vms] == 9999)
            for tenant in ["older", "default"] { #expect(try await tenants.quota(of: tenant) == [:]) }
        }
    }

    @Test("a root disk counts with the size of its image, and cannot be charged for less than it has")
    func rootDisks() async throws {
        try await TestCluster.with { cluster in
            try await cluster.addBase()
            let (images, old) = (cluster.repositories.images, try await cluster.addMachine("old", in: "default"))
            try await cluster.repositories.machines.updateStatus(old.metadata.id) { $0.runGeneration = 1 }
            try await images.updateStatus(try await images.get(.standard, "base").metadata.id) {
                $0.size = .gibibytes(12)
            }
            try await cluster.local { client async throws in
                _ = try await client.tenants.setQuota(of: "default", [.disk: 21 << 30])
                #expect(await failure { try await client.machines.create(Self.request()) }?.code == .exhausted)
                var change = MachineChange()
                change.disk = .gibibytes(1)
                #expect(await failure { try await client.machines.change("old", change) }?.code == .invalid)
                _ = try await client.tenants.setQuota(of: "default", [.disk: 22 << 30])
                _ = try await client.machines.create(Self.request())
                #expect(try await client.tenants.get(of: "default").status.usage[.disk] == 22 << 30)
            }
        }
    }

    @Test("a default root disk is refused a smaller size, also without a quota")
    func defaultDisk() async throws {
        try await TestCluster.with { cluster in
            try await cluster.addBase()
            let old = try await cluster.addMachine("old", in: "default")
            try await cluster.repositories.machines.updateStatus(old.metadata.id) { $0.runGeneration = 1 }
            try await cluster.local { client async throws in
                var change = MachineChange()
                change.disk = .gibibytes(9)
                let refusal = await failure { try await client.machines.change("old", change) }
                #expect(refusal?.code == .invalid && refusal?.message.contains("cannot shrink") == true)
            }
        }
    }

    @Test("a disk that no node could hold is refused, and the largest that is accepted leaves room for tasks")
    func hugeDisks() async throws {
        try await TestCluster.with { cluster in
            let (repositories, node) = (cluster.repositories, cluster.hosts[0].id)
            try await cluster.addBase()
            try await repositories.nodes.update(node) { ($0.spec, $0.status.disk) = (NodeSpec(), .gibibytes(100)) }
            let (largest, huge) = (ByteCount.gibibytes(2000), ByteCount.gibibytes(2001))
            try await cluster.local { client async throws in
                _ = try await client.machines.create(Self.request { ($0.name, $0.disk) = ("large", largest) })
                var change = MachineChange()
                change.disk = huge
                for error in [
                    await failure { try await client.machines.create(Self.request { $0.disk = huge }) },
                    await failure { try await client.machines.create(Self.request { $0.scratch = .init(size: huge) }) },
                    await failure { try await client.machines.change("large", change) },
                ] {
                    #expect(error?.code == .exhausted && error?.message.contains("no node") == true, "\(error as Any)")
                }
            }
            let member = try #require(try await repositories.placements.view(from: node).limitedForTasks.members.first)
            #expect((member.node.capacity - member.reserved).disk == .gibibytes(1900))
        }
    }

    @Test("a task, a schedule, an array or a pool that an empty tenant could not have is refused")
    func neverAdmitted() async throws {
        try await TestCluster.with { cluster in
            try await cluster.addBase()
            let (repositories, source) = (cluster.repositories, try await cluster.addMachine("vm", in: "default"))
            let id = IdentifierSource(time: repositories.now).next(Snapshot.self)
            _ = try await repositories.snapshots.add(
                Snapshot(
                    metadata: Metadata(id: id, name: "s", tenant: "default", createdAt: repositories.now()),
                    spec: SnapshotSpec(machine: .init(machine: source.metadata.id, name: "vm"), content: source.spec),
                    status: SnapshotStatus(state: .ready, node: cluster.hosts[0].id)))
            try await cluster.local { client async throws in
                _ = try await client.tenants.setQuota(of: "default", [.memory: 600 << 20, .tasks: 10, .pools: 1])
                let large = TaskRequest(Self.request { $0.memory = .gibibytes(1) })
                var (schedule, array) = (large, TaskRequest(Self.request()))
                (schedule.options.schedule, array.options.count) = (TaskSchedule(cron: "@daily"), 10)
                _ = try await client.pools.create("p", from: "s", size: 2)
                for (item, error) in [
                    ("memory", await failure { try await client.tasks.submit(large) }),
                    ("memory", await failure { try await client.tasks.submit(schedule) }),
                    ("tasks", await failure { try await client.tasks.submit(array) }),
                    ("memory", await failure { try await client.pools.resize("p", to: 3) }),
                    ("memory", await failure { try await client.pools.create("q", from: "s", size: 3) }),
                    ("pools", await failure { try await client.pools.create("q", from: "s", size: 1) }),
                ] {
                    #expect(error?.code == .exhausted && error?.message.contains(item) == true, "\(error as Any)")
                }
                #expect(try await client.tasks.list() == [])
                // It fits once the VM is gone.
                _ = try await client.tasks.submit(TaskRequest(Self.request { $0.memory = .mebibytes(600) }))
            }
        }
    }

    @Test("collected files count as storage, and a task that collects more waits while that is used up")
    func collectedFiles() async throws {
        try await TestCluster.with { cluster in
            let (repositories, node) = (cluster.repositories, cluster.hosts[0].id)
            try await repositories.tenants.setQuota(of: .standard) { $0[.storage] = 100 }
            var spec = TaskSpec(program: Program(arguments: ["true"]), machine: MachineSpec(image: "base"))
            spec.options.collect = ["/out"]
            let first = try await repositories.tasks.create(.standard, name: "a", spec: spec, requestID: "a")
            try await repositories.taskQueue.launch(first, on: node)
            var result = AttemptResult(.succeeded)
            result.files = [CollectedPath(path: "/out", size: ByteCount(150))]
            let attempt = try #require(try await repositories.tasks.get(first.metadata.id).status.openAttempt)
            try await repositories.machines.remove(attempt.machine, result: result)
            #expect(try await repositories.tenants.get(.standard).status.usage[.storage] == 150)
            let second = try await repositories.tasks.create(.standard, name: "b", spec: spec, requestID: "b")
            let error = await failure { try await repositories.taskQueue.launch(second, on: node) }
            #expect(error?.code == .exhausted && error?.message.contains("storage") == true, "\(error as Any)")
        }
    }

    @Test("an imported snapshot that does not fit the storage quota is not recorded")
    func importedSnapshot() async throws {
        try await TestCluster.with { cluster in
            let (repositories, source) = (cluster.repositories, try await cluster.addMachine("vm", in: "default"))
            try await repositories.tenants.setQuota(of: .standard) { $0[.storage] = 100 }
            var status = SnapshotStatus(node: cluster.hosts[0].id)
            status.disk = ByteCount(101)
            let id = IdentifierSource(time: repositories.now).next(Snapshot.self)
            let snapshot = Snapshot(
                metadata: Metadata(id: id, name: "s", tenant: "default", createdAt: repositories.now()),
                spec: SnapshotSpec(machine: .init(machine: source.metadata.id, name: "vm"), content: source.spec),
                status: status)
            #expect(await failure { try await repositories.snapshots.add(snapshot) }?.code == .exhausted)
        }
    }
}
