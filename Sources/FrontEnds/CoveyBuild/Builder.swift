package import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// A tenant's builder: a VM that runs Debian's dockerd with BuildKit, and has the build cache on its root disk.
package struct Builder: Sendable {
    /// The name of the VM and of its image.
    package static let name = BuiltInImage.builder.rawValue
    static let logHint = "see covey logs \(name); covey rm -f \(name) resets it"
    private static let label = "covey.builder"

    // dockerd would give up on a containerd of its own after 15 s, which an emulated VM can exceed.
    private static let script = """
        mkdir -p /etc/docker
        [ -e /etc/docker/daemon.json ] ||
            echo '{"builder": {"gc": {"enabled": true, "defaultKeepStorage": "8GB"}}}' >/etc/docker/daemon.json
        rm -rf /var/tmp/build-*
        containerd --log-level warn &
        until [ -S /run/containerd/containerd.sock ]; do sleep 0.2; done
        exec dockerd --containerd /run/containerd/containerd.sock --mtu 1450 \
        --registry-mirror http://127.0.0.1:\(ImageMirror.port)
        """

    private let client: CoveyClient
    private let report: @Sendable (String) async throws -> Void
    /// Whether an image that came from Docker Hub is pulled again before `FROM` gets it.
    package var pulls: @Sendable () -> Bool = { false }

    /// - Parameter report: Gets a line for each slow step.
    package init(_ client: CoveyClient, report: @escaping @Sendable (String) async throws -> Void = { _ in }) {
        (self.client, self.report) = (client, report)
    }

    package var engine: BuilderEngine { BuilderEngine(client: client) }
    package var images: BuilderImages { BuilderImages(client: client, engine: engine, report: report) }

    /// Runs a build, with the builder started and the tenant's images available to `FROM`.
    ///
    /// - Parameter text: The Dockerfile and the build's arguments, if they are known.
    package func run(text: String? = nil, _ build: @escaping @Sendable () async throws -> Void) async throws {
        try await start()
        try await ImageMirror(client: client, pulls: pulls).serve {
            try await images.reconcile(for: text)
            try await build()
        }
    }

    /// Creates and starts the VM if need be, and waits for dockerd.
    package func start() async throws {
        if try await responds() { return }
        let machine = try await orExisting(create) { try await client.machines.get(Self.name) }
        guard machine.metadata.labels[Self.label] != nil else {
            throw CoveyError(
                .conflict, "vm \(Self.name) is not a builder", remedy: "rename it: covey vm rename \(Self.name) NAME")
        }
        try await report("Starting the builder")
        try await withWorkDeadline(.seconds(600), "starting the builder") {
            try await client.operations.complete(client.machines.start(Self.name))
            while try await !responds() {
                guard try await !client.machines.get(Self.name).status.phase.holdsNothing else {
                    throw CoveyError(.failure, "the builder has stopped", remedy: Self.logHint)
                }
                // dockerd does not announce its socket.
                try await Task.sleep(for: .milliseconds(500))
            }
        }
        try await images.removeOutdated()
    }

    private func responds() async throws -> Bool {
        do { try await engine.call("GET /_ping") } catch let error as CoveyError
            where [.notFound, .conflict, .unavailable].contains(error.code)
        { return false }
        return true
    }

    private func create() async throws -> VirtualMachine {
        _ = try await orExisting(buildImage) { try await client.images.get(Self.name) }
        var request = MachineRequest(image: Self.name)
        (request.name, request.labels, request.noStart) = (Self.name, [Self.label: ""], true)
        (request.memory, request.disk, request.idleStop) = (.gibibytes(2), .gibibytes(20), .seconds(900))
        // A tenant's members cannot read nodes, and get the default.
        request.cpus = (try? await client.nodes.local()).map { min($0.status.cpus, 4) }
        request.description = "Builds images. Deleting it clears the build cache."
        request.program = Program(arguments: ["/bin/sh", "-c", Self.script])
        request.runtimeOptions.tmpfs = [TmpfsMount(path: "/run", options: ["exec"])]
        var steps = RunSteps()
        steps.importsKernel = true
        return try await client.operations.complete(client.machines.create(request, steps: steps))
    }

    private func buildImage() async throws -> Image {
        try await report("Creating the builder's image from Debian 13, which takes a few minutes once")
        do {
            let asked = try await client.images.build(BuiltInImage.builder.source, name: Self.name)
            guard let operation = asked.operation else { return asked.subject }
            let seen = Guarded(Set<String>())
            try await client.operations.finish(operation) { now in
                for stage in now.status.stages
                where stage.state == .running && seen.use({ $0.insert(stage.name).inserted }) {
                    try await report("\(Self.name): \(stage.name)")
                }
            }
            return asked.subject
        } catch var error as CoveyError where error.code == .denied {
            error.remedy = "ask an administrator to run one build, and then: covey image share \(Self.name)"
            throw error
        }
    }

    /// Concurrent builds race to create the same thing.
    private func orExisting<T: Sendable>(_ create: () async throws -> T, _ get: @Sendable () async throws -> T)
        async throws -> T
    {
        if let found = try await ifFound(get) { return found }
        do { return try await create() } catch let error as CoveyError where error.code == .conflict {
            guard let found = try await ifFound(get) else { throw error }
            return found
        }
    }
}
