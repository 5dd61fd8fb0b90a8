internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials

/// Creates a sandbox from a template.
struct SandboxCreation {
    private let client: CoveyClient
    private let body: Fields
    private let options: SandboxOptions
    private let id: String
    private let sendsDefaults: Bool
    private var claim = PoolClaim()

    /// - Parameter sendsDefaults: See ``NetworkRules/claim(_:over:sendsDefaults:)``.
    init(_ body: Fields, id: String, client: CoveyClient, sendsDefaults: Bool) throws {
        self.sendsDefaults = sendsDefaults
        (self.client, self.body, self.id, options) = (client, body, id, try SandboxOptions(body))
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        claim.annotations = [Sandbox.annotation: String(decoding: try encoder.encode(options), as: UTF8.self)]
        (claim.labels, claim.environment) = ([Sandbox.label: "true"], try body.pairs("envVars"))
        claim.ttl = try body.timeout()
        claim.ttlFromStart = true
        claim.onExpiry = options.onExpiry
        claim.autoResume = options.resumes ? options.resumedTimeout : nil
        claim.isolated = true
        let headers = try NetworkRules.headers(body.object("network"))
        if !headers.isEmpty { claim.secrets.headers = headers }
        claim.egress = try NetworkRules.policy(
            body.object("network"), allowsInternet: body.flag("allow_internet_access", default: true))
    }

    func create() async throws -> Sandbox {
        guard let sandbox = try await Sandbox(client.operations.complete(request()), client) else {
            throw CoveyError(.conflict, "sandbox \(id) has been deleted")
        }
        return sandbox
    }

    private func request() async throws -> Mutation<VirtualMachine> {
        switch try await TemplateSource(options.template, client) {
        case .pool(let name):
            try refuseSizes()
            return try await client.pools.take(from: name, as: id, poolClaim(name), requestID: id)
        case .snapshot(let snapshot): return try await restore(snapshot)
        case .built(let template) where template.settings.hasSnapshot:
            guard let snapshot = try await ifFound({ try await client.snapshots.get(template.snapshot) }) else {
                throw CoveyError(
                    .notFound, "the snapshot of template \(options.template) has been deleted", remedy: "build it again"
                )
            }
            return try await restore(snapshot)
        case .built(var template):
            try template.settings.resize(as: body)
            return try await boot(template.request)
        case .builtIn(let image):
            try await wait(for: image)
            return try await boot(
                image: image.rawValue, memory: [.jupyter, .docker].contains(image) ? .gibibytes(1) : nil)
        case .image(let name):
            do { return try await boot(image: name, memory: nil) } catch var error as CoveyError
                where error.code == .notFound && error.resource?.kind == "image"
            {
                error.remedy = "build a template of this name and tag, or pull the image with covey image pull"
                throw error
            }
        }
    }

    private func refuseSizes() throws {
        try body.refuse(
            "cpuCount", "memoryMB",
            because:
                "omit it: a pool, a snapshot or a template with a start command has the size of the VM that it was made from"
        )
    }

    private func restore(_ snapshot: Snapshot) async throws -> Mutation<VirtualMachine> {
        try refuseSizes()
        try snapshot.requireNoVolumes(for: "a sandbox")
        return try await client.snapshots.restore(
            snapshot.metadata.name, as: id, cold: snapshot.metadata.labels[SnapshotRoutes.coldLabel] != nil,
            stated(over: snapshot), requestID: id)
    }

    private func stated(over snapshot: Snapshot) throws -> PoolClaim {
        let network: (egress: EgressPolicy?, secrets: SecretChange) = try NetworkRules.claim(
            body, over: snapshot.spec.content, sendsDefaults: sendsDefaults)
        var result: PoolClaim = claim
        result.egress = network.egress
        result.secrets = network.secrets
        return result
    }

    /// The pool's snapshot is read only if the request can replace a part of it.
    private func poolClaim(_ name: String) async throws -> PoolClaim {
        let network: Fields = try body.object("network")
        let mayOpen: Bool =
            body.members["allow_internet_access"] != nil && !sendsDefaults
            || ["allowOut", "denyOut"].contains { network.members[$0] != nil }
        guard network.members["rules"] != nil || claim.egress == nil && mayOpen else { return claim }
        let pool: Pool = try await client.pools.get(name)
        let snapshot: Snapshot = try await client.snapshots.get("\(pool.spec.snapshot)")
        return try stated(over: snapshot)
    }

    private func boot(image: String, memory: ByteCount?) async throws -> Mutation<VirtualMachine> {
        var settings = TemplateSettings(memory: memory)
        try settings.resize(as: body)
        return try await boot(settings.request(image: image))
    }

    private func boot(_ request: MachineRequest) async throws -> Mutation<VirtualMachine> {
        var vm = request
        vm.name = id
        vm.labels = claim.labels
        vm.annotations = claim.annotations
        vm.environment = claim.environment
        vm.ttl = claim.ttl
        vm.onExpiry = claim.onExpiry
        vm.autoResume = claim.autoResume
        vm.egress = claim.egress
        vm.runtimeOptions.headers = claim.secrets.headers ?? []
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

}
