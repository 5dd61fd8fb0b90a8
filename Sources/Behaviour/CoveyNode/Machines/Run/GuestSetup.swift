internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories
internal import CoveySystem

/// Tells a guest agent what to run and which VM it is.
struct GuestSetup {
    struct Workload {
        let image: ImageConfiguration
        let purpose: GuestPurpose
        /// What the guest waits for; nil if the VM is ready as soon as the workload starts.
        let readiness: GuestReadiness?
    }

    let vm: MachineContext
    let hooks: Hooks
    let networks: NetworkController
    let artifacts: LocalArtifacts
    let secrets: NodeSecrets?

    func workload(of machine: VirtualMachine, _ abilities: GuestAbilities) async throws -> Workload {
        let image = try await artifacts.imageConfiguration(of: machine)
        let purpose = machine.spec.purpose(image)
        return Workload(
            image: image, purpose: purpose,
            readiness: abilities.contains(.readiness) ? machine.spec.readiness(purpose) : nil)
    }

    /// Configures a guest that has just booted, which starts its workload.
    func configure(
        _ session: any GuestSession, _ run: ActiveRun, _ machine: VirtualMachine, _ workload: Workload
    ) async throws {
        let abilities = session.hello.abilities
        if machine.spec.runtime?.needsContainerAgent == true, !abilities.contains(.containers) {
            throw CoveyError.agentTooOld(to: "mount a read-only root or the Docker socket")
        }
        // A booted guest has no addresses except those that it gets now.
        await networks.join(vm.id)
        let files = try pendingFiles(of: machine, abilities)
        var configuration = GuestConfiguration(
            hostname: machine.hostname, clock: vm.clock.now(), purpose: workload.purpose,
            environment: vm.settings.proxyEnvironment.merging(machine.spec.environment) { $1 }, image: workload.image,
            certificates: abilities.contains(.certificates) ? vm.settings.certificates : [],
            readiness: workload.readiness, files: files, runtime: machine.spec.runtime, memory: machine.spec.memory)
        for hook in hooks.guestConfiguration {
            try await hook.configure(&configuration, of: machine, abilities: abilities)
        }
        configuration.identity = try newIdentity(of: machine, isSupported: abilities.contains(.identity))
        try await session.configure(configuration)
        hooks.announce(.configured(machine), of: run)
        if !files.isEmpty { try await vm.store.updateStatus { $0.hasFiles = true } }
    }

    /// Waits until the firewall and DNS reflect what a claim changed, before a copy's processes run.
    func awaitNetworking(of machine: VirtualMachine) async throws {
        guard machine.mayHaveForeignIdentity, !machine.spec.networks.isEmpty else { return }
        do { try await networks.waitUntilApplied("\(vm.id)", generation: machine.metadata.generation) } catch {
            // It is not the guest's fault, so the next session tries again.
            throw CoveyError(.unavailable, "cannot apply the VM's network settings", cause: error)
        }
    }

    /// Gives the guest of a pool's VM its identity and network, and leaves its processes frozen.
    func warmUp(_ session: any GuestSession, _ machine: VirtualMachine) async throws {
        if !session.hello.held { try await session.freeze(within: .seconds(5)) }
        // An older agent does it all when the VM is claimed.
        guard session.hello.abilities.contains(.warmUp), var copy = try await copy(of: machine, session) else { return }
        copy.staysFrozen = true
        let request = GuestGoingOn(clock: vm.clock.now(), seed: vm.node.makeSeed(), copy: copy)
        try await session.thaw(request, within: .seconds(20))
        await networks.join(vm.id)
    }

    /// Updates a guest that was configured earlier: one that was adopted, restored or reconnected.
    func resume(_ session: any GuestSession, _ run: ActiveRun, _ machine: VirtualMachine) async throws {
        if machine.status.beganWith != nil { run.environment = machine.spec.environment }
        // The memory may have been saved without freezing the processes, and a copy must not run under that identity.
        if machine.mayHaveForeignIdentity && !session.hello.held { try await session.freeze(within: .seconds(5)) }
        if session.hello.held || machine.mayHaveForeignIdentity {
            try await thaw(session, run, machine)
        } else {
            try await session.setClock(vm.clock.now())
        }
        await networks.join(vm.id)
    }

    private func thaw(_ session: any GuestSession, _ run: ActiveRun, _ machine: VirtualMachine) async throws {
        // A copy may have other secrets than its source, and values may have changed since the memory was saved.
        if let secrets, session.hello.hasSecrets || !secrets.inputs(of: machine, session.hello.abilities).isEmpty {
            try await secrets.send(to: session, of: machine, isFirst: true)
        }
        let source = machine.mayHaveForeignIdentity ? machine.spec.origin?.machine : nil
        await networks.names.repeatAnswers(of: source ?? vm.id, to: vm.id)
        var request = GuestGoingOn(clock: vm.clock.now(), seed: vm.node.makeSeed())
        request.sharesMemory = try await run.sharesMemory()
        request.copy = try await copy(of: machine, session)
        request.slowdown = UInt8(WorkClock.stretch.rounded())
        request.clock = vm.clock.now()
        let sent = vm.clock.uptime()
        try await session.thaw(request, within: .seconds(30))
        // A starved guest reads the request late, when its time is stale.
        if vm.clock.uptime() - sent > .milliseconds(100) { try await session.setClock(vm.clock.now()) }
        hooks.announce(.thawed(machine), of: run)
    }

    /// Who a restored guest is to become; nil if it is that VM already.
    private func copy(of machine: VirtualMachine, _ session: any GuestSession) async throws -> GuestCopy? {
        let abilities = session.hello.abilities
        guard let identity = try newIdentity(of: machine, isSupported: abilities.contains(.fork)) else { return nil }
        let network = try await networks.guestNetwork(of: machine, abilities)
        var copy = GuestCopy(identity: identity, hostname: machine.hostname, network: network)
        copy.run = machine.status.runGeneration
        copy.isItself = machine.isItsOwnOrigin
        copy.peers = machine.spec.origin?.peers ?? []
        return copy
    }

    /// The machine id for a guest whose disk still has another VM's; nil if it needs none.
    private func newIdentity(of machine: VirtualMachine, isSupported: Bool) throws -> String? {
        guard machine.status.needsIdentity else { return nil }
        guard isSupported else {
            throw CoveyError.agentTooOld(
                to: "give a copied VM its own identity", remedy: "use a kernel imported by this version of Covey")
        }
        return vm.id.description.filter { $0 != "-" }
    }

    private func pendingFiles(of machine: VirtualMachine, _ abilities: GuestAbilities) throws -> [MachineFile] {
        // A cloned disk keeps the source's versions of the files.
        guard !machine.spec.files.isEmpty, machine.status.hasFiles != true, machine.status.copiedFrom == nil else {
            return []
        }
        guard abilities.contains(.files) else {
            throw CoveyError.agentTooOld(to: "write files", remedy: "import the kernel again: covey kernel import")
        }
        return machine.spec.files
    }
}

extension GuestSession {
    func freeze(within limit: Duration) async throws {
        try await withWorkDeadline(limit, "freezing the guest's processes") { try await self.hold() }
    }

    func thaw(_ request: GuestGoingOn, within limit: Duration) async throws {
        try await withWorkDeadline(limit, "resuming the guest's processes") { try await self.goOn(request) }
    }
}

extension CoveyError {
    static func agentTooOld(to action: String, remedy: String = "restart the VM") -> CoveyError {
        CoveyError(.unsupported, "the guest agent is too old to \(action)", remedy: remedy)
    }
}

extension MachineSpec {
    /// The first that exists of the VM's command, the image's init and its entrypoint; otherwise only execs.
    fileprivate func purpose(_ image: ImageConfiguration) -> GuestPurpose {
        if let program = mainProgram(in: image) { return .program(program) }
        if task != nil, origin == nil { return .idle }
        return image.initPath.map { .imageInit(path: $0) } ?? .idle
    }

    fileprivate func readiness(_ purpose: GuestPurpose) -> GuestReadiness? {
        switch (ready, purpose) {
        case (.booted, _), (.agent, _), (.image, .program), (.image, .idle): nil
        case (.probe, _): readyProbe.map { .probe($0) }
        case (.image, .imageInit): .initSystem
        }
    }
}
