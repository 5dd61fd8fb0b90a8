import CoveyClient
import CoveyModel
import CoveyRepositories
import CoveyTesting
import GRPCCore
import GRPCNIOTransportHTTP2Posix
import Testing

@testable import CoveyServer

@Suite("Permissions follow effects", .timeLimit(.minutes(10)))
struct HostAccessTests {
    /// What a method can do to a workload that reaches the host.
    enum Effect {
        /// It changes what the workload runs or reads its output, with each of these requests.
        case uses([String])
        /// It reads the record or changes the lifecycle, with this request.
        case manages(String)
        /// It names no existing VM, task, volume, snapshot or pool, or is for the cluster's administrators.
        case unrelated
    }

    private struct Plain: MessageSerializer, MessageDeserializer {
        func serialize<Bytes: GRPCContiguousBytes>(_ message: [UInt8]) throws -> Bytes { Bytes(message) }
        func deserialize<Bytes: GRPCContiguousBytes>(_ bytes: Bytes) throws -> [UInt8] { [] }
    }

    // The VM `job` mounts the volume `of-vm`, and the task `job` the volume `of-task`. The snapshot and the pool `job`
    // come from the VM. The VM `own` and the volume `own` do not reach the host. Requests are query strings.
    private static let rows: [(methods: String, effect: Effect)] = [
        ("VirtualMachines/Exec", .uses(["start.name=job&start.program.arguments=true"])),
        ("VirtualMachines/Attach Consoles/Open", .uses(["start.name=job"])),
        ("Shells/Open", .uses(["start.name=job&start.publicKeys=ssh-ed25519 AAAA"])),
        ("Streams/Pack", .uses(["name=job&path=/src"])),
        ("Streams/Unpack", .uses(["start.name=job&start.path=/src"])),
        ("Files/Stat Files/List Files/Read Files/MakeDirectory Files/Remove", .uses(["name=job&path=/src"])),
        ("Files/Watch Files/CreateWatcher", .uses(["name=job&path=/src"])),
        ("Files/Write", .uses(["start.name=job&start.path=/src"])),
        ("Files/Move", .uses(["name=job&path=/src&destination=/b"])),
        ("Files/ReadWatcher Files/DeleteWatcher", .uses(["name=job&id=01a2c379-20d9-71ab-ab9a-cca9061c23bb"])),
        ("VirtualMachines/WriteExec", .uses(["name=job&exec=main&input.signal=1"])),
        ("Streams/Dial", .uses(["start.name=job&start.port=80"])),
        ("VirtualMachines/SignalExec", .uses(["name=job&exec=main"])),
        ("VirtualMachines/Logs Tasks/Logs Tasks/Retry Snapshots/Export Pools/Take", .uses(["name=job"])),
        ("Tasks/Download", .uses(["name=job&path=/src"])),
        ("VirtualMachines/Clone VirtualMachines/Fork", .uses(["name=job&newName=copy"])),
        ("VirtualMachines/Replace", .uses(["name=job&dryRun=true"])),
        ("Backups/CreateStack Backups/ScheduleStack", .uses(["name=shop"])),
        ("Stacks/Fork", .uses(["name=shop&newName=copy&dryRun=true"])),
        ("Stacks/Update", .uses(["name=shop&idle=0s"])),
        // No controller runs here, so the removal of `shop` would not end.
        ("Stacks/Delete", .manages("name=other")),
        ("Stacks/List Stacks/Declare Backups/RestoreStack Backups/RestoreVolumes", .unrelated),
        ("Stacks/GetApplied Stacks/SetApplied Stacks/Check", .unrelated),
        ("Images/Promote Snapshots/Create", .uses(["machine=job&name=copy"])),
        ("Backups/Create Backups/Schedule", .uses(["name=job"])),
        (
            "Backups/AddStore Backups/ListStores Backups/RemoveStore Backups/List Backups/Get Backups/Restore "
                + "Backups/Verify Backups/Delete", .unrelated
        ),
        ("Secrets/Create Secrets/Get Secrets/List Secrets/Update Secrets/Delete Secrets/RotateKey", .unrelated),
        ("Snapshots/Schedule", .uses(["machine=job"])),
        ("Snapshots/Restore", .uses(["name=job", "name=job&newName=restored"])),
        ("Snapshots/Replicate", .uses(["name=job&node=a"])),
        ("Pools/Create", .uses(["name=copy&snapshot=job&size=1"])),
        ("Services/Update", .uses(["name=shop&force=true"])),
        ("Services/Rollback Backups/ScheduleService", .uses(["name=shop"])),
        (
            "Services/Create",
            .uses([#"{"name":"new","vm":{"image":"base","volumes":[{"volume":"of-task","path":"/v"}]}}"#])
        ),
        ("Services/Get Services/Delete", .manages("name=shop")),
        ("Services/List Nodes/Rebalance", .unrelated),
        ("Pools/Resize", .uses(["name=job&size=1"])),
        ("Volumes/Snapshot", .uses(["name=of-vm&snapshot=copy", "name=of-task&snapshot=copy"])),
        (
            "Volumes/Attach",
            .uses([
                "name=own&machine=job&path=/etc/job", "name=of-vm&machine=own&path=/v",
                "name=of-task&machine=own&path=/v&readOnly=true",
            ])
        ),
        ("Volumes/Export", .uses(["name=of-vm", "name=of-task"])),
        ("Volumes/Detach", .uses(["name=of-vm&machine=job"])),
        (
            "VirtualMachines/Update",
            .uses(["name=job&description=x", #"{"name":"own","attach":[{"volume":"of-task","path":"/v"}]}"#])
        ),
        ("VirtualMachines/Create", .uses([#"{"image":"base","volumes":[{"volume":"of-task","path":"/v"}]}"#])),
        (
            "Tasks/Submit",
            .uses([
                "snapshot=job&vm.program.arguments=true", "pool=job&vm.program.arguments=true",
                #"{"vm":{"image":"base","program":{"arguments":["true"]},"volumes":[{"volume":"of-vm","path":"/v"}]}}"#,
            ])
        ),
        (
            """
            VirtualMachines/Get VirtualMachines/Watch VirtualMachines/ListExecs VirtualMachines/ListPorts \
            VirtualMachines/Start VirtualMachines/Stop VirtualMachines/Kill VirtualMachines/Restart \
            VirtualMachines/Pause VirtualMachines/Resume VirtualMachines/Suspend VirtualMachines/Migrate \
            VirtualMachines/Wait VirtualMachines/ListConnections \
            Monitoring/MachineHistory Nodes/Explain Tasks/Get Tasks/Watch Tasks/Cancel Snapshots/Get Pools/Get
            """, .manages("name=job")
        ),
        ("VirtualMachines/GetFigures", .manages("names=job")),
        ("VirtualMachines/Rename", .manages("name=job&newName=job")),
        ("Volumes/Get Volumes/Delete", .manages("name=of-vm")),
        ("Volumes/Protect", .manages("name=of-vm&off=true")),
        ("Volumes/Unprotect", .manages("name=of-vm&backups=true")),
        ("Volumes/Resize", .manages("name=of-vm&sizeBytes=67108864")),
        ("Pools/Delete Snapshots/Delete Tasks/Delete VirtualMachines/Delete", .manages("name=job")),
        (
            """
            VirtualMachines/List Volumes/Create Volumes/List Snapshots/List Snapshots/ImportSnapshot Pools/List \
            Tasks/List Tasks/Count Images/Build Images/Get Images/List Images/Register Images/PullEntry Images/Delete \
            Images/Rename Registries/Push Volumes/ImportVolume \
            Images/Tag Images/Prune Images/Share Catalogs/List Registries/Pull Registries/Export Registries/CheckLogin \
            Kernels/ImportKernel Kernels/Get Kernels/List Kernels/Delete Kernels/SetDefault Kernels/Share \
            Networks/Create Networks/Get Networks/List Networks/Update Networks/Delete Operations/Get Operations/List \
            Operations/Watch Operations/Cancel Events/List Events/Watch System/Backup System/GetLogLevel \
            System/SetLogLevel System/RecentLog System/Shutdown Monitoring/Version Monitoring/NodeFacts \
            Monitoring/ListNodes Monitoring/NodeHistory Monitoring/Usage Monitoring/Leaks Monitoring/PurgeLeak \
            Nodes/Update Nodes/Drain Cluster/Initialize Cluster/Join Cluster/Leave Cluster/RemoveNode Cluster/Status \
            Cluster/CheckPeers Cluster/Hold Cluster/RotateCA Cluster/CreateToken Cluster/ListTokens \
            Cluster/DeleteToken Tenants/Create Tenants/Get Tenants/List Tenants/Delete Tenants/SetQuota \
            Tenants/SetReach Auth/WhoAmI Auth/Login Auth/CanI Auth/ListPermissions Auth/CreateLoginURL Auth/GetCA \
            Auth/RotateCA Tokens/Create Tokens/List Tokens/Delete Roles/Create Roles/List Roles/Delete Roles/Grant \
            Roles/Revoke Monitoring/RecoverLeak Auth/Logout Auth/Exchange Audit/List Audit/Verify \
            Auth/OpenListener Monitoring/ListTrash Trash/List Trash/Restore Trash/Purge
            """, .unrelated
        ),
    ]

    private static let table = rows.flatMap { row in
        row.methods.split(separator: " ").map { (method: String($0), effect: row.effect) }
    }

    @Test("every method has a row")
    func complete() {
        let methods = APIServices.rules.keys.filter { $0.hasPrefix("covey.v1.") }
        #expect(Set(Self.table.map { "covey.v1.\($0.method)" }).symmetricDifference(methods) == [])
    }

    @Test(
        "each method that changes what a VM or task runs, or reads its output, needs the permissions of its spec",
        arguments: ["host-share:use", "host-port:use", "host-driver:use"])
    func everyMethod(_ permission: String) async throws {
        try await TestCluster.with { cluster in
            let lacking = try await cluster.token("operator")
            let holding = try await cluster.token("*:* \(permission)")
            try await prepare(cluster, needing: permission)
            let types = try APITypes()
            try await cluster.stock { client async throws in
                for case (let name, .uses(let requests)) in Self.table {
                    for request in requests {
                        let error = try await call(types.method(name), request, client, lacking)
                        #expect(
                            error?.code == .permissionDenied && error?.message.contains(permission) == true,
                            "\(name) \(request): \(error as Any)")
                    }
                }
                for (name, effect) in Self.table {
                    let (requests, token): ([String], String) =
                        switch effect {
                        case .uses(let requests): (requests, holding)
                        case .manages(let request): ([request], lacking)
                        case .unrelated: ([], lacking)
                        }
                    for request in requests {
                        let error = try await call(types.method(name), request, client, token)
                        #expect(error?.code != .permissionDenied, "\(name) \(request): \(error as Any)")
                    }
                }
            }
        }
    }

    @Test("a volume that such a VM only reads can be read by others, but not written")
    func readOnlyVolume() async throws {
        try await TestCluster.with { cluster in
            let token = try await cluster.token("operator")
            var mount = try await addVolume("input", cluster)
            mount.readOnly = true
            try await cluster.addMachine("job") { ($0.volumes, $0.driver) = ([mount], .firecracker) }
            try await cluster.addMachine("own")
            let attach = try APITypes().method("Volumes/Attach")
            try await cluster.stock { client async throws in
                let request = "name=input&machine=own&path=/v"
                #expect(try await call(attach, request, client, token)?.code == .permissionDenied)
                #expect(try await call(attach, request + "&readOnly=true", client, token) == nil)
            }
        }
    }

    private func addVolume(_ name: String, _ cluster: TestCluster) async throws -> VolumeMount {
        let volumes = cluster.repositories.volumes
        let id = try await volumes.create(
            try Tenant("team"), name: name, labels: [:], spec: VolumeSpec(size: .mebibytes(32)),
            node: cluster.hosts[0].id, requestID: "volume-\(name)"
        ).volume.metadata.id
        _ = try await volumes.updateStatus(id) { $0.state = .ready }
        return VolumeMount(volume: name, volumeID: id, path: "/data")
    }

    private func prepare(_ cluster: TestCluster, needing permission: String) async throws {
        let (repositories, team) = (cluster.repositories, try Tenant("team"))
        try await cluster.addBase()
        try await cluster.local {
            _ = (try await $0.kernels.share("base", true), try await $0.images.share("base", true))
        }
        var spec = MachineSpec(image: "base")
        if permission == "host-share:use" { spec.shares = [SharedFolder(hostPath: "/home/u", path: "/src")] }
        if permission == "host-port:use" { spec.ports = [PublishedPort(hostPort: 443, guestPort: 443)] }
        if permission == "host-driver:use" { spec.driver = .cloudHypervisor }
        _ = try await repositories.services.create(.simulated("shop", of: spec, in: team), requestID: "service")
        spec.volumes = [try await addVolume("of-task", cluster)]
        _ = try await repositories.tasks.create(
            team, name: "job", spec: TaskSpec(program: Program(arguments: ["true"]), machine: spec), requestID: "task")
        spec.volumes = [try await addVolume("of-vm", cluster)]
        let machine = try await cluster.addMachine("job") { $0 = spec }
        try await cluster.addMachine("own")
        _ = try await addVolume("own", cluster)
        let id = IdentifierSource(time: repositories.now).next(Snapshot.self)
        _ = try await repositories.snapshots.add(
            Snapshot(
                metadata: Metadata(id: id, name: "job", tenant: "team", createdAt: repositories.now()),
                spec: SnapshotSpec(
                    machine: MachineSource(machine: machine.metadata.id, name: "job"),
                    content: MachineSpec.fork(of: machine, ForkRequest(snapshot: id))),
                status: SnapshotStatus(state: .ready, node: cluster.hosts[0].id)))
        _ = try await repositories.pools.create(
            team, name: "job", spec: try PoolSpec(snapshot: id, snapshotName: "job", size: 0), requestID: "pool")
    }

    /// Sends one request, and waits for the first response.
    private func call(_ method: APITypes.Method, _ request: String, _ client: PeerPool.Client, _ token: String)
        async throws -> RPCError?
    {
        let message =
            request.hasPrefix("{")
            ? try method.input.serialize(json: Array(request.utf8))
            : try request.split(separator: "&").map { $0.split(separator: "=").map(String.init) }.flatMap {
                try method.input.serialize(parameter: $0[0], $0[1])
            }
        do {
            try await client.bidirectionalStreaming(
                request: StreamingClientRequest(metadata: .bearer(token)) { try await $0.write(message) },
                descriptor: method.descriptor, serializer: Plain(), deserializer: Plain(), options: PeerPool.options
            ) { response in
                for try await _ in response.messages { break }
            }
            return nil
        } catch let error as RPCError { return error }
    }
}
