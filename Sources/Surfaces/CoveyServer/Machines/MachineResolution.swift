internal import CoveyModel
internal import CoveyRepositories

/// Finds the image and the kernel that a request means.
struct MachineResolution: Sendable {

    let context: ServiceContext
    /// Whether nothing is made: what would be made or fetched before the machine is passed over.
    let dryRun: Bool
    /// The node that must be able to get the image and the kernel; nil in a cluster, where every node can.
    private var host: NodeID?
    /// False if a ``Preflight`` follows, which names all that is missing at once.
    var requiresSecrets = true

    init(_ context: ServiceContext, dryRun: Bool = false) {
        self.context = context
        self.dryRun = dryRun
        host = context.settings.node
    }

    /// The spec that a request means. The built-in image is asked for where it is not there yet.
    func resolve(
        _ request: MachineRequest, _ routing: MachineRouting, tenant: Tenant, requestID: String
    ) async throws -> MachineSpec {
        var spec = try await context.validation(on: routing.target).spec(request)
        if spec.runtime?.volumeViews.isEmpty == false || spec.shares.contains(where: { $0.subpath != nil }) {
            try await context.repositories.nodes.require(.volumeViews)
        }
        if spec.runtime?.confinement != nil || spec.runtime?.unseededPaths.isEmpty == false {
            try await context.repositories.nodes.require(.confinement)
        }
        if spec.hasContainerOptions { try await context.repositories.nodes.require(.containers) }
        if spec.onExpiry != nil || spec.runtime?.noCommand == true || spec.runtime?.isolated == true {
            try await context.repositories.nodes.require(.sandboxes)
        }
        if spec.idle != nil { try await context.repositories.nodes.require(.sleep) }
        if spec.driverSelection != nil { try await context.repositories.nodes.require(.driverChoice) }
        try await context.grantSecrets(
            of: spec, in: tenant, mustExist: requiresSecrets && !request.noStart, dryRun: dryRun)
        let shares = try shares(request.shares)
        if let target = routing.target {
            // A node that has not registered yet refuses by itself what it cannot run.
            let drivers = try await ifFound { try await context.repositories.nodes.get(target).status.drivers }
            try context.validation.check(
                driver: spec.requiredDriver(among: drivers ?? []), accel: spec.accel, facts: drivers ?? [])
        }
        var scoped = self
        scoped.host = routing.isCluster ? nil : routing.target
        let (image, kernel) = try await scoped.parts(request, tenant: tenant, requestID: requestID)
        if let image {
            try await scoped.checkPlace(image)
            try context.validation.check(disk: request.disk, image: image)
            try check(image.spec.architecture, of: ResourceReference("image", image.metadata.name))
            if let size = image.status.size { spec.fitRootDisk(to: size) }
        }
        try await context.checkDisks(of: spec, on: routing.target)
        if let kernel { try check(kernel.spec.architecture, of: ResourceReference("kernel", kernel.metadata.name)) }
        if spec.health == nil, let image {
            spec.health = image.status.configuration.healthCheck.map { HealthCheck($0) }
            if let change = request.imageHealth { spec.health = try change.applied(to: spec.health) }
        }
        spec.networks = try await networks(request, tenant: tenant)
        if request.publishesAll, !spec.networks.isEmpty, let image {
            spec.ports += image.status.configuration.exposedPorts.compactMap { PublishedPort($0) }.filter { exposed in
                exposed.hostPort == 0
                    && !spec.ports.contains { $0.guestPort == exposed.guestPort && $0.transport == exposed.transport }
            }
            try PublishedPort.check(spec.hostPorts)
        }
        let checksPorts = routing.target == context.settings.node && !spec.claimsAtStart
        try await checkFree(checksPorts ? spec.ports.filter { $0.hostPort != 0 } : [], cluster: spec.clusterPorts)
        spec.volumes = try await volumes(spec.volumes, tenant: tenant)
        spec.shares = shares
        try await settleSharing(of: &spec, tenant: tenant)
        if let stack = try await context.stackRecord(of: request.labels, in: tenant) {
            let realPaths: [String: String] = try await context.realPaths(of: spec, in: [stack])
            try stack.confine(&spec, realPaths: realPaths)
        }
        spec.imageID = image?.metadata.id
        spec.kernelID = kernel?.metadata.id
        return spec
    }

    /// The image and the kernel of a request; only a dry run goes without.
    private func parts(
        _ request: MachineRequest, tenant: Tenant, requestID: String
    ) async throws -> (image: Image?, kernel: Kernel?) {
        // An entry of a catalog brings its kernel; of all else nothing is made before there is a kernel.
        let pull = CatalogPull(context)
        if let entry = pull.entry(named: request.image) {
            let image = try await obtainable(request.image, tenant: tenant, requestID: requestID)
            guard image != nil || request.kernel != nil else { return (nil, nil) }
            do {
                return (image, try await kernel(request.kernel ?? image?.spec.kernel, tenant: tenant))
            } catch let error as CoveyError where error.code == .notFound && image == nil {
                // What the entry brings is fetched before.
                guard try await pull.kernelName(of: entry) == request.kernel else { throw error }
                return (nil, nil)
            }
        }
        let known = try await present(request.image, tenant: tenant)
        let found = try await kernel(request.kernel ?? known?.spec.kernel, tenant: tenant)
        if let known { return (known, found) }
        return (try await obtainable(request.image, tenant: tenant, requestID: requestID), found)
    }

    /// As ``image(_:tenant:requestID:)``; in a dry run nil for one that is made with the machine, or fetched before.
    private func obtainable(_ name: String, tenant: Tenant, requestID: String) async throws -> Image? {
        guard dryRun else { return try await image(name, tenant: tenant, requestID: requestID) }
        if let found = try await present(name, tenant: tenant) { return found }
        let isFetched = CatalogPull(context).entry(named: name) != nil || (try? ImageReference(name)) != nil
        guard isFetched, !ImageName.isDebian(name) else { throw MachineResolution.missing(name) }
        return nil
    }

    /// A name for a machine without one: the image's, and what tells it from others.
    static func name(image: String, requestID: String) throws(CoveyError) -> String {
        let last = image.split(separator: "/").last.map { String($0) } ?? image
        let stem = last.split(whereSeparator: { $0 == ":" || $0 == "@" }).first.map { String($0) } ?? last
        let letters = stem.lowercased().map { $0.isASCII && ($0.isLetter || $0.isNumber) ? $0 : "-" }
        let label = String(letters).drop { $0 == "-" }.prefix(40)
        // FNV-1a: the same request gets the same name again.
        var hash: UInt64 = 0xcbf2_9ce4_8422_2325
        for byte in requestID.utf8 { hash = (hash ^ UInt64(byte)) &* 0x100_0000_01b3 }
        let tail = String(hash & 0xFFFF_FFFF, radix: 36)
        let name = "\(label.isEmpty ? "vm" : label)-\(tail)"
        try Names.check(name, kind: "vm")
        return name
    }

    /// The image that a name means; the built-in one and a catalog's are asked for where they are not there yet.
    func image(_ name: String, tenant: Tenant, requestID: String) async throws -> Image {
        if let image = try await present(name, tenant: tenant) { return image }
        if let source = BuiltInImage(rawValue: name)?.source {
            return try await makeBuiltIn(name, source, tenant: tenant, requestID: requestID)
        }
        let pull = CatalogPull(context)
        guard let entry = pull.entry(named: name) else { throw MachineResolution.missing(name) }
        return try await pull.image(
            entry, tenant: tenant, name: name, labels: [:], requestID: "\(requestID)/image"
        ).image
    }

    /// The image that a name means; nil where it is not there.
    func present(_ name: String, tenant: Tenant) async throws -> Image? {
        let images = context.repositories.images
        do { return try usable(try await images.visible(to: tenant, name)) } catch let error as CoveyError
            where error.code == .notFound
        {
            guard name != ImageName.builtIn, CatalogPull(context).entry(named: name) == nil else { return nil }
            // `debian:bookworm` is also what `covey image build debian` made.
            if let stem = name.split(separator: ":").first.map({ String($0) }), stem != name,
                let twin = try await images.visible(to: tenant).first(where: { $0.metadata.name == stem }),
                case .debian(let suite, _) = twin.spec.source, name == "\(stem):\(suite)"
            {
                return try usable(twin)
            }
            guard let written = try? ImageReference(name).familiar, written != name else { return nil }
            return try await images.visible(to: tenant).first { $0.metadata.name == written }.map { try usable($0) }
        }
    }

    private static func missing(_ name: String) -> CoveyError {
        CoveyError.notFound(
            "image", name,
            remedy: ImageName.isDebian(name)
                ? "build it: covey image build \(name)" : "pull it: covey image pull \(name)")
    }

    private func usable(_ image: Image) throws -> Image {
        let name = image.metadata.name
        switch image.status.state {
        case .ready, .pending, .building: return image
        case .failed:
            throw CoveyError(
                .conflict, "image \(name) could not be created: \(image.status.lastError?.message ?? "unknown reason")",
                remedy: "remove it (covey image rm \(name)) and build it again",
                resource: ResourceReference("image", name))
        case .deleting:
            throw CoveyError(
                .conflict, "image \(name) is being deleted", resource: ResourceReference("image", name))
        }
    }

    private func makeBuiltIn(_ name: String, _ source: ImageSpec.Source, tenant: Tenant, requestID: String) async throws
        -> Image
    {
        if source != .builtIn {
            try Caller.acting.require(Permission(.image, .create), in: tenant, for: "building image \(name)")
            try await context.repositories.nodes.require(.sandboxes)
        }
        let images = context.repositories.images
        do {
            return try await images.create(
                tenant, name: name,
                spec: ImageSpec(source: source, architecture: context.settings.architecture),
                node: context.settings.node, requestID: "\(requestID)/image"
            ).image
        } catch let error as CoveyError where error.code == .conflict {
            // Another request made it at the same time.
            return try usable(try await images.get(tenant, name))
        }
    }

    /// The kernel that a change names.
    func kernel(named name: String, tenant: Tenant) async throws -> KernelChoice {
        try Names.checkKernel(name)
        let found = try await inCluster().kernel(name, tenant: tenant)
        try check(found.spec.architecture, of: ResourceReference("kernel", found.metadata.name))
        return KernelChoice(name: name, id: found.metadata.id)
    }

    /// The image that a change names.
    func image(named name: String, tenant: Tenant, requestID: String) async throws -> Image {
        try Names.checkImage(name)
        guard let found = try await obtainable(name, tenant: tenant, requestID: requestID) else {
            throw Self.missing(name)
        }
        try await inCluster().checkPlace(found)
        try check(found.spec.architecture, of: ResourceReference("image", found.metadata.name))
        return found
    }

    /// The same resolution, which in a cluster accepts what any node has.
    private func inCluster() async throws -> MachineResolution {
        var scoped = self
        if try await context.repositories.nodes.isCluster() { scoped.host = nil }
        return scoped
    }

    private func kernel(_ name: String?, tenant: Tenant) async throws -> Kernel {
        let kernels = context.repositories.kernels
        guard let name else { return try await defaultKernel(tenant) }
        do {
            let kernel = try await kernels.visible(to: tenant, name)
            guard kernel.status.state.isUsable else {
                throw CoveyError(
                    .conflict, "kernel \(name) is \(kernel.status.state.rawValue)",
                    remedy: "for details: covey kernel inspect \(name)", resource: ResourceReference("kernel", name))
            }
            guard kernel.isObtainable(on: host) else {
                throw CoveyError.elsewhere(
                    "kernel", name, node: try await context.repositories.nodes.name(of: kernel.status.node))
            }
            return kernel
        } catch let error as CoveyError where error.code == .notFound {
            if name == KernelChoice.defaultName { return try await defaultKernel(tenant) }
            throw CoveyError.notFound(
                "kernel", name,
                remedy: "list kernels with covey kernel ls, or import one: covey kernel import debian")
        }
    }

    /// The tenant's default if it can be used, or else its newest that can, or else a shared one: its owner's default first.
    private func defaultKernel(_ tenant: Tenant) async throws -> Kernel {
        let kernels = context.repositories.kernels
        let standard = try await kernels.getDefault(tenant)
        if let standard, standard.status.state.isUsable, standard.isObtainable(on: host) { return standard }
        let all = try await kernels.visible(to: tenant).filter { $0.isObtainable(on: host) }
        func rank(_ kernel: Kernel) -> (Int, Timestamp) {
            (kernel.metadata.tenant == "\(tenant)" ? 2 : kernel.spec.isDefault ? 1 : 0, kernel.metadata.createdAt)
        }
        let newest = all.filter { $0.status.state == .ready }.max { rank($0) < rank($1) }
        guard let newest else {
            if let standard, !standard.isObtainable(on: host) {
                throw CoveyError.elsewhere(
                    "kernel", standard.metadata.name,
                    node: try await context.repositories.nodes.name(of: standard.status.node))
            }
            throw CoveyError(
                .notFound, "there is no kernel to boot", remedy: "import one: covey kernel import debian",
                resource: ResourceReference("kernel", "default"))
        }
        return newest
    }

    /// Errors: ``ErrorCode/conflict`` where only another node has it.
    func checkPlace(_ image: Image) async throws {
        guard !image.isObtainable(on: host) else { return }
        throw CoveyError.elsewhere(
            "image", image.metadata.name, node: try await context.repositories.nodes.name(of: image.status.node))
    }

    private func check(_ architecture: Architecture, of resource: ResourceReference) throws {
        guard architecture != context.settings.architecture else { return }
        throw CoveyError(
            .unsupported,
            "\(resource) is for \(architecture.rawValue), but this node is \(context.settings.architecture.rawValue)",
            resource: resource)
    }
}

extension ArtifactState {
    /// Whether a machine may be made from it; one that is being made is waited for by the node.
    fileprivate var isUsable: Bool {
        switch self {
        case .ready, .pending, .building: true
        case .failed, .deleting: false
        }
    }
}
