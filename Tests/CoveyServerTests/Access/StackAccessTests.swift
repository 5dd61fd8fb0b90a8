import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyStorage
import CoveyTesting
import Synchronization
import Testing

@Suite("A tenant restores only its own stacks, with its own permissions and quota", .timeLimit(.minutes(5)))
struct StackAccessTests {
    /// Puts the backup of a stack with one VM, which has no disk, into the store `s` of a tenant.
    private func store(
        _ name: String, in tenant: String, _ cluster: TestCluster, _ change: (inout MachineSpec) -> Void = { _ in }
    )
        async throws -> Backup
    {
        let repositories = cluster.repositories
        let ids = IdentifierSource(time: repositories.now)
        let record = StackRecord(
            metadata: Metadata(id: ids.next(), name: name, tenant: tenant, createdAt: repositories.now()),
            spec: StackSpec(series: ids.next()), status: StackStatus())
        var spec = MachineSpec(image: ImageName.builtIn)
        change(&spec)
        var status = MachineStatus()
        status.phase = .running
        var manifest = StackManifest(record)
        let metadata = Metadata<VirtualMachine>(
            id: ids.next(), name: "\(name)-vm", tenant: tenant, createdAt: repositories.now())
        manifest.machines = [.init(VirtualMachine(metadata: metadata, spec: spec, status: status), part: nil)]
        let id: BackupID = ids.next()
        let backup = Backup(
            id: id, StackBackupPart(name: name, backup: id, series: record.spec.series, role: .whole), store: "s",
            tenant: tenant,
            takenAt: repositories.now(), size: ByteCount(1))
        let access = try await repositories.backupStores.access(
            to: repositories.backupStores.single("s", in: Tenant(tenant)))
        try await cluster.hosts[0].gateway.backupEngine.write(backup, to: access, manifest: manifest)
        return backup
    }

    @Test("the digests of files are only for who may use the VM, and a plan is checked with the caller's permissions")
    func applied() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let owner = try await cluster.token("operator")
            let limited = try await cluster.token("vm:read vm:change")
            try await cluster.addMachine("web") { $0.files = [MachineFile(path: "/pin", content: Array("1234".utf8))] }
            let files = try await cluster.remote(owner) { try await $0.stacks.applied("s", filesOf: ["web"]).files }
            #expect(files["machines/web"]?["/pin"]?.sha256.count == 32)
            #expect(try await cluster.local { try await $0.stacks.applied("s", filesOf: ["web"]).files.isEmpty })
            try await cluster.remote(limited) { client in
                var values = AppliedValues()
                values.resources["networks/front"] = ["egress": ["x"]]
                var calls = StackCheck()
                calls.volumes = [.init(name: "data", size: .mebibytes(16))]
                let errors = [
                    await failure { try await client.stacks.applied("s", filesOf: ["web"]) },
                    await failure { try await client.stacks.setApplied("s", values) },
                    await failure { try await client.stacks.check("s", calls) },
                ]
                for (error, permission) in zip(errors, ["vm:use", "network:change", "volume:create"]) {
                    #expect(error?.code == .denied && error?.message.contains(permission) == true, "\(error as Any)")
                }
            }
        }
    }

    @Test("other tenants' stacks are not found, host access is dropped or refused, and the quota is checked first")
    func tenants() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let token = try await cluster.token("operator")
            var files = BackupCredentials.Files()
            files.password = "password"
            for tenant in ["team", "default"] {
                _ = try await cluster.local(tenant) { [files] in try await $0.backups.addStore("s", at: "/store", files)
                }
            }
            let foreign = try await store("foreign", in: "default", cluster)
            _ = try await store("own", in: "team", cluster) { spec in
                spec.shares = [SharedFolder("/etc:/host")].compactMap(\.self)
                spec.ports = [PublishedPort("80:80")].compactMap(\.self)
            }
            _ = try await store("nested", in: "team", cluster) { $0.nested = true }
            _ = try await store("joined", in: "team", cluster) { spec in
                var sharing = KernelSharing()
                sharing.pid = MachineID(high: 1, low: 1)
                spec.runtime = RuntimeOptions()
                spec.runtime?.kernelSharing = sharing
            }
            _ = try await store("large", in: "team", cluster) { $0.cpus = 2 }
            try await cluster.repositories.tenants.setQuota(of: Tenant("team")) { $0[.cpus] = 1 }

            let notes = Notes()
            func refusal(_ stack: String, backup: String = "", dryRun: Bool = false) async -> ErrorCode? {
                var options = StackRestoreOptions()
                options.stack = stack
                options.backup = backup
                options.dryRun = dryRun
                do {
                    _ = try await cluster.remote(token) { [options] in
                        try await $0.backups.restoreStack(options, notes: notes.add) { _ in }
                    }
                    return nil
                } catch { return (error as? CoveyError)?.code }
            }
            #expect(await refusal("foreign") == .notFound)
            #expect(await refusal("", backup: "\(foreign.id)") == .notFound)
            #expect(await refusal("nested") == .denied)
            #expect(await refusal("joined", dryRun: true) == .denied)
            #expect(await refusal("large") == .exhausted)
            #expect(await refusal("own", dryRun: true) == nil)
            for part in ["the shared directory /etc is dropped", "left stopped", "ports are not published"] {
                #expect(notes.all.contains { $0.contains(part) }, "\(part)")
            }
            #expect(try await cluster.repositories.machines.list().items.isEmpty)
            #expect(try await cluster.repositories.stacks.list().items.isEmpty)
        }
    }

    @Test("a VM that reaches the host cannot be declared into a stack, whose schedule would copy it")
    func declaration() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let token = try await cluster.token("operator")
            try await cluster.addMachine("own")
            try await cluster.addMachine("nested") { $0.nested = true }
            func declare(_ name: String) async throws {
                var declaration = StackDeclaration()
                declaration.workloads[name] = []
                try await cluster.remote(token) { [declaration] in try await $0.stacks.declare("shop", declaration) }
            }
            #expect(await #expect(throws: CoveyError.self) { try await declare("nested") }?.code == .denied)
            try await declare("own")
            #expect(try await cluster.remote(token) { try await $0.stacks.list() }.map(\.machines) == [["own"]])
        }
    }
}

private final class Notes: Sendable {
    private let lines = Mutex<[String]>([])

    var all: [String] { lines.withLock { $0 } }

    @Sendable func add(_ more: [String]) { lines.withLock { $0 += more } }
}
