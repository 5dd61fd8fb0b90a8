internal import CoveyClient
package import CoveyModel

/// What the command line decides, and a model cannot change.
package struct SandboxSettings: Sendable {
    let machine: MachineRequest
    let most: Int
    /// How long a sandbox outlives a server that is killed.
    let lease: Duration

    package init(machine: MachineRequest, most: Int, lease: Duration) {
        (self.machine, self.most, self.lease) = (machine, most, lease)
    }

    var instructions: String {
        let network =
            machine.networks == [] ? "They have no network." : "Their outbound access is: \(machine.egress ?? .closed)."
        return
            "Sandboxes are Linux VMs from the image \(machine.image). \(network) At most \(most) exist at a time, and all are deleted when this connection ends."
    }
}

/// The VMs that one server has created. No other can be named.
actor Sandboxes {
    private static let mostCheckpoints = 16

    nonisolated let client: CoveyClient
    nonisolated let settings: SandboxSettings
    private var machines: [String: VirtualMachine] = [:]
    private var checkpoints: [String: [SnapshotID]] = [:]
    /// The names of VMs that are being created.
    private var pending: Set<String> = []

    init(_ client: CoveyClient, _ settings: SandboxSettings) { (self.client, self.settings) = (client, settings) }

    /// The VM's id, and who runs its commands.
    func find(_ name: String) throws -> (vm: String, user: String?) {
        let machine = try machine(name)
        return ("\(machine.metadata.id)", machine.spec.sandboxUser)
    }

    private func machine(_ name: String) throws -> VirtualMachine {
        guard let machine = machines[name] else {
            throw CoveyError(
                .notFound, "there is no such sandbox", remedy: "create one, or use one of \(machines.keys.sorted())")
        }
        return machine
    }

    /// Gives an error a remedy that a model can follow.
    func explain(_ error: any Error, in name: String?) async -> any Error {
        guard var known = error as? CoveyError else { return error }
        // Without the VM's state, the first error stands.
        if let id = machines[name ?? ""]?.metadata.id,
            (try? await client.machines.get("\(id)"))?.isRunningOrStarting == false
        {
            known.remedy =
                "the sandbox has crashed or stopped: use revert_sandbox if it has a checkpoint, or else create_sandbox"
        } else if let remedy = known.remedy, remedy.contains("covey ") {
            known.remedy = "the user can do this on the host: \(remedy)"
        }
        return known
    }

    func create() async throws -> String {
        if let builtIn = BuiltInImage(rawValue: settings.machine.image) {
            try await client.operations.complete(client.images.provide(builtIn))
        }
        return try await add { name, ttl in
            var request = settings.machine
            request.name = name
            request.ttl = ttl
            request.labels = [PurposeLabel.mcpSandbox: "true"]
            var steps = RunSteps()
            steps.importsKernel = true
            return try await client.machines.create(request, steps: steps)
        }
    }

    func fork(_ source: String) async throws -> String {
        let id = try machine(source).metadata.id
        return try await add { [client] name, ttl in
            try await client.machines.inTurn(id) {
                try await client.machines.fork("\(id)", as: name, ttl: ttl, ttlFromStart: true).mutation
            }
        }
    }

    /// Returns the checkpoint's number.
    func checkpoint(_ name: String) async throws -> Int {
        let vm = try find(name).vm
        guard checkpoints[name, default: []].count < Self.mostCheckpoints else {
            throw CoveyError(
                .exhausted, "a sandbox has at most \(Self.mostCheckpoints) checkpoints",
                remedy: "fork the sandbox, and use the copy")
        }
        let snapshot = try await client.operations.complete(
            client.machines.inTurn(machine(name).metadata.id) { [client] in
                try await client.snapshots.create(of: vm, labels: [Snapshot.ownerLabel: vm]).asked
            })
        checkpoints[name, default: []].append(snapshot.metadata.id)
        return checkpoints[name, default: []].count
    }

    func revert(_ name: String, to wanted: Int64?) async throws -> Int {
        let (vm, all) = (try find(name).vm, checkpoints[name] ?? [])
        let number = wanted.map { Int($0) } ?? all.count
        guard number >= 1, number <= all.count else {
            throw CoveyError(.notFound, "there is no such checkpoint: the sandbox has \(all.count)")
        }
        // The sandbox keeps running if somebody has deleted the snapshot.
        let snapshot = try await client.snapshots.get("\(all[number - 1])")
        try snapshot.requireNoVolumes(for: "a sandbox")
        // A cancelled call must not leave it stopped.
        try await Task {
            try await client.operations.complete(client.machines.kill(vm, powerOff: true))
            try await client.operations.complete(client.snapshots.restore("\(snapshot.metadata.id)"))
        }.value
        return number
    }

    func delete(_ name: String) async throws {
        try await remove(find(name).vm)
        (machines[name], checkpoints[name]) = (nil, nil)
    }

    /// A sandbox that cannot be deleted now expires.
    func deleteAll() async {
        await withDiscardingTaskGroup { group in
            for name in machines.keys { group.addTask { try? await self.delete(name) } }
        }
    }

    func renewLeases() async throws {
        while true {
            // Three renewals in a row may fail, as while the daemon restarts.
            try await Task.sleep(for: settings.lease / 5)
            for name in machines.keys { try? await renew(find(name).vm) }
        }
    }

    private func renew(_ vm: String) async throws {
        var change = MachineChange()
        change.life.expiry = .after(settings.lease)
        _ = try await client.machines.update(vm, change)
    }

    private func remove(_ vm: String) async throws {
        _ = try await ifFound { [client] in
            try await client.operations.complete(client.machines.delete(vm, force: true))
        }
    }

    private func add(_ request: (_ name: String, _ ttl: Duration) async throws -> Mutation<VirtualMachine>) async throws
        -> String
    {
        guard machines.count + pending.count < settings.most else {
            throw CoveyError(
                .exhausted, "there are \(settings.most) sandboxes, which is the limit", remedy: "delete one")
        }
        let name = "mcp-\(CoveyClient.requestID().suffix(12))"
        pending.insert(name)
        defer { pending.remove(name) }
        do {
            try await client.operations.complete(request(name, settings.lease))
            machines[name] = try await client.machines.get(name)
        } catch {
            await Task { try? await remove(name) }.value
            throw error
        }
        return name
    }
}
