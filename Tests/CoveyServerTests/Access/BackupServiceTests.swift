import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyStorage
import CoveyTesting
import Testing

@testable import CoveyServer

@Suite("Backup stores, and who may use them", .timeLimit(.minutes(10)))
struct BackupServiceTests {
    private static var files: BackupCredentials.Files {
        var files = BackupCredentials.Files()
        files.password = "hunter2"
        return files
    }

    /// Puts a backup of a VM into the store `s` of its tenant.
    private func store(_ machine: VirtualMachine, on engine: SimulatedBackupEngine, _ cluster: TestCluster) async throws
        -> Backup
    {
        let stores = cluster.repositories.backupStores
        let access = try await stores.access(to: stores.single("s", in: Tenant(machine.metadata.tenant)))
        let backup = Backup(
            id: IdentifierSource(time: cluster.repositories.now).next(), store: "s", vm: machine.metadata.name,
            vmID: machine.metadata.id, tenant: machine.metadata.tenant, takenAt: cluster.repositories.now(),
            size: ByteCount(1), scheduled: false)
        let volume = BackupVolume(
            name: "data", labels: [:], size: .gibibytes(100), format: .ext4, path: "/data", readOnly: false)
        let manifest = BackupManifest(
            contents: BackupContents(image: "i", kernel: "6.1", rootDisk: .gibibytes(1), volumes: [volume]),
            architecture: .amd64,
            machine: machine, configuration: ImageConfiguration(), kernelDigest: "sha256:1", networks: [])
        try await engine.write(backup, to: access) { _ in }
        try await engine.write(backup, to: access, manifest: manifest)
        return backup
    }

    @Test("a tenant sees only its own backups in a shared repository, and restores only what it may create")
    func tenants() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let token = try await cluster.token("operator")
            let engine = cluster.hosts[0].gateway.backupEngine
            for tenant in ["team", "default"] {
                _ = try await cluster.local(tenant) { try await $0.backups.addStore("s", at: "/store", Self.files) }
            }
            try await cluster.addMachine("own")
            try await cluster.addMachine("nested") { $0.nested = true }
            try await cluster.addMachine("foreign", in: "default")
            let machines = cluster.repositories.machines
            let own = try await store(machines.get(Tenant("team"), "own"), on: engine, cluster)
            let nested = try await store(machines.get(Tenant("team"), "nested"), on: engine, cluster)
            let foreign = try await store(machines.get(.standard, "foreign"), on: engine, cluster)
            #expect(try await cluster.local("team") { try await $0.backups.list().backups.count } == 3)

            try await cluster.remote(token) { client throws in
                func restore(_ backup: Backup, as name: String) async -> CoveyError? {
                    await #expect(throws: CoveyError.self) {
                        _ = try await client.backups.restore("\(backup.id)", in: "", as: name, on: "", starts: false) {
                            _ in
                        }
                    }
                }
                #expect(try await client.backups.list().backups.map(\.vm).sorted() == ["nested", "own"])
                #expect(await restore(foreign, as: "stolen")?.code == .notFound)
                #expect(
                    await #expect(throws: CoveyError.self) { try await client.backups.delete("\(foreign.id)") }?.code
                        == .notFound)
                #expect(
                    await #expect(throws: CoveyError.self) { try await client.backups.create(of: "foreign") }?.code
                        == .notFound)
                #expect(await restore(nested, as: "copy")?.message.contains("host-nested:use") == true)
                #expect(await restore(own, as: "")?.message == "vm own already exists")
                #expect(await restore(own, as: "copy")?.message == "the download failed")
                #expect(try await client.backups.addStore("mine", at: "/other", Self.files).spec.mayReachHost == false)
            }
            #expect(try await machines.list(Tenant("team")).items.count == 2 && engine.all.count == 3)
            #expect(try await cluster.repositories.volumes.list().items.isEmpty)
        }
    }

    @Test("a store is replaced only on request, stays while a schedule uses it, and takes its credentials with it")
    func stores() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            try await cluster.addMachine("db", in: "default")
            @Sendable func keysWithPassword() async throws -> [String] {
                try await cluster.repositories.store.range("", from: nil, limit: nil, at: nil).entries
                    .filter { String(decoding: $0.value, as: UTF8.self).contains("hunter2") }
                    .map { String("\($0.key)".prefix(12)) }
            }
            try await cluster.local { client throws in
                let backups = client.backups
                _ = try await backups.addStore("s", at: "/a", Self.files)
                #expect(
                    await #expect(throws: CoveyError.self) { try await backups.addStore("s", at: "/b", Self.files) }?
                        .code == .conflict)
                _ = try await backups.addStore("s", at: "/b", Self.files, replace: true)
                #expect(try await backups.stores().map(\.spec.location) == [.directory("/b")])
                #expect(try await keysWithPassword() == ["credentials/"])

                #expect(
                    try await backups.schedule("db", BackupScheduleChange(every: .seconds(3600), keep: 48)).spec
                        .backups?.store == "s")
                #expect(
                    await #expect(throws: CoveyError.self) { try await backups.removeStore("s") }?.code == .conflict)
                #expect(try await backups.schedule("db", BackupScheduleChange()).spec.backups == nil)
                try await backups.removeStore("s")
                #expect(try await keysWithPassword().isEmpty)
            }
        }
    }
}
