extension MachineRequest {
    /// The options of a spec that refer to no other resource.
    package init(settingsOf spec: MachineSpec) {
        self.init(image: spec.image)
        cpus = spec.cpus
        memory = spec.memory
        scratch = spec.scratch
        ports = spec.declaredPorts
        clusterPorts = spec.clusterPorts
        egress = spec.egress
        networkLimit = spec.networkLimit
        diskLimit = spec.diskLimit
        driver = spec.driverChoice
        accel = spec.accel
        nested = spec.nested
        restart = spec.restart
        program = spec.program
        environment = spec.environment
        files = spec.files
        sshKeys = spec.sshKeys
        ready = spec.ready
        readyProbe = spec.readyProbe
        stopTimeout = spec.stopTimeout
        description = spec.description
        protected = spec.protected
        health = spec.health
        imageHealth = spec.health == nil ? .removal : nil
        runtime = spec.runtime
        idleStop = spec.idleStop
        idle = spec.idle
        startAtBoot = spec.startAtBoot
        onHostShutdown = spec.onHostShutdown
        cpuLimit = spec.cpuLimit
        claimsAtStart = spec.claimsAtStart
        forksVolumes = spec.forksVolumes
        annotations = spec.annotations
    }

    /// The request that creates a VM again as it is, with its addresses. It names the image and the kernel by their ids,
    /// so ``MachineSpec/keepNames(of:)`` must follow.
    package init(repeating machine: VirtualMachine) {
        let spec = machine.spec
        self.init(settingsOf: spec)
        name = machine.metadata.name
        labels = machine.metadata.labels
        image = spec.imageID?.description ?? spec.image
        kernel = (spec.nextKernel?.id ?? spec.kernelID)?.description
        disk = spec.disk
        volumes = spec.declaredVolumes.filter { !$0.leaving }
        shares = spec.shares
        networks = spec.networks
        removeWhenStopped = spec.removeWhenStopped
        ttl = spec.expiresAt?.since(machine.metadata.createdAt)
        onExpiry = spec.onExpiry
        placement = spec.placement ?? Placement()
        placement.nodeID = nil
    }

    /// Sets the arguments of the main process; none leave it to the image.
    mutating func setCommand(_ words: [String]) {
        program = words.isEmpty ? nil : program ?? Program(arguments: [])
        program?.arguments = words
    }
}

extension MachineSpec {
    /// Puts back the names of an image and a kernel that a request has named by their ids.
    package mutating func keepNames(of old: MachineSpec) {
        var old = old
        old.adoptNextKernel()
        if image == imageID?.description { image = old.image }
        if kernel == kernelID?.description { kernel = old.kernel }
    }
}
