internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials

/// Creates a sandbox from a template, which is the pool, snapshot or image of that name.
struct SandboxCreation {
    private static let builtIn: [String: BuiltInImage] = ["base": .dev, "code-interpreter-v1": .jupyter]

    private let client: CoveyClient
    private let body: Fields
    private let options: SandboxOptions
    private let id: String
    private var claim = PoolClaim()

    init(_ body: Fields, id: String, client: CoveyClient) throws {
        (self.client, self.body, self.id, options) = (client, body, id, try SandboxOptions(body))
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        claim.annotations = [Sandbox.annotation: String(decoding: try encoder.encode(options), as: UTF8.self)]
        (claim.labels, claim.environment) = ([Sandbox.label: "true"], try body.pairs("envVars"))
        (claim.ttl, claim.onExpiry) = (Sandbox.provisional(try body.timeout()), options.onExpiry)
        claim.isolated = true
        claim.egress = try NetworkRules.policy(
            body.object("network"), allowsInternet: body.flag("allow_internet_access", default: true))
    }

    func create() async throws -> Sandbox {
        guard let sandbox = try await Sandbox(client.operations.complete(request()), client) else {
            throw CoveyError(.conflict, "sandbox \(id) has been deleted")
        }
        if sandbox.isRunning { try await sandbox.begin(body.timeout()) }
        return sandbox
    }

    private func request() async throws -> Mutation<VirtualMachine> {
        let name = options.template
        let fixed = "omit it: a pool or snapshot has the size of the VM that it was made from"
        if try await readable({ try await client.pools.get(name) }) != nil {
            try body.refuse("cpuCount", "memoryMB", because: fixed)
            return try await client.pools.take(from: name, as: id, claim, requestID: id)
        }
        if let snapshot = try await readable({ try await client.snapshots.get(name) }) {
            try body.refuse("cpuCount", "memoryMB", because: fixed)
            try snapshot.requireNoVolumes(for: "a sandbox")
            return try await client.snapshots.restore(
                name, as: id, cold: snapshot.metadata.labels[SnapshotRoutes.coldLabel] != nil, claim, requestID: id)
        }
        let builtIn = Self.builtIn[name] ?? BuiltInImage(rawValue: name)
        if let builtIn { try await wait(for: builtIn) }
        var vm = MachineRequest(image: builtIn?.rawValue ?? name)
        (vm.name, vm.labels, vm.annotations, vm.environment) = (id, claim.labels, claim.annotations, claim.environment)
        (vm.ttl, vm.onExpiry, vm.egress) = (claim.ttl, claim.onExpiry, claim.egress)
        vm.cpus = try body.positive("cpuCount").map { Int($0) }
        vm.memory = .mebibytes(min(try body.positive("memoryMB") ?? (builtIn == .jupyter ? 1024 : 512), 1 << 30))
        (vm.runtimeOptions.noCommand, vm.runtimeOptions.isolated) = (true, claim.isolated)
        vm.imageHealth = .removal
        return try await client.machines.create(vm, requestID: id)
    }

    /// Clients give up after 60 s.
    private func wait(for image: BuiltInImage) async throws {
        let build = try await client.images.provide(image)
        do {
            _ = try await withDeadline(.seconds(45), "building an image") { [client] in
                try await client.operations.complete(build)
            }
        } catch let error as CoveyError where error.code == .deadline {
            throw CoveyError(
                .unavailable, "image \(image.rawValue) is being built, which takes a few minutes once",
                remedy: "try again when covey image ls shows it as ready", retryable: false)
        }
    }

    private func readable<T>(_ get: () async throws -> T) async throws -> T? {
        do { return try await get() } catch let error as CoveyError
            where [.notFound, .denied, .invalid].contains(error.code)
        { return nil }
    }
}
