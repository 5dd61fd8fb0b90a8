/// A running machine's memory and disk at one moment, which running copies begin with. It is there while a fork is
/// carried out: whoever began with it goes on without it.
package enum ForkTemplate {}

/// The id of a template.
package typealias TemplateID = Identifier<ForkTemplate>

/// What is asked of a machine that runs: copies of it that run on.
package struct ForkRequest: Hashable, Codable, Sendable {
    /// What the copies and the machine itself go on from; also tells one request from another.
    package var template: TemplateID
    /// The names of the copies; none for a snapshot.
    package var names: [String]
    /// Whether the template is to be kept as the snapshot that has its id.
    @FalseWhenAbsent package var isSnapshot: Bool
    /// The time to live of each copy.
    package var ttlMilliseconds: Int64?
    /// Whether that counts from when the copy runs.
    @FalseWhenAbsent package var ttlFromStart = false
    /// For a member of a stack that is forked, its copy, which exists already.
    package var stackCopy: MachineID?

    /// Asks for copies.
    package init(template: TemplateID, names: [String]) {
        self.template = template
        self.names = names
        _isSnapshot = FalseWhenAbsent(wrappedValue: false)
    }

    /// Asks for a snapshot.
    package init(snapshot: SnapshotID) {
        self.init(template: snapshot.template, names: [])
        isSnapshot = true
    }

    /// The most copies that one request makes.
    package static let mostCopies = 1000
}

/// The machine that another one is a copy of, or that it was itself when a snapshot was taken.
package struct MachineOrigin: Hashable, Codable, Sendable {
    /// The machine.
    package var machine: MachineID
    /// Its name at that time.
    package var name: String
    /// Which moment of it.
    package var template: TemplateID
    /// The addresses of the stack that it was forked with, whose connections continue; nil if it was forked alone.
    package var peers: [IPAddress]?
    /// What may happen to the disks that a revert replaces; nil is ``Disposal/keepIfPossible``.
    package var disposal: Disposal?

    /// Names a machine at a moment.
    package init(machine: MachineID, name: String, template: TemplateID) {
        self.machine = machine
        self.name = name
        self.template = template
    }
}

/// What became of a fork.
package struct ForkOutcome: Hashable, Codable, Sendable {
    /// Which fork.
    package var template: TemplateID
    /// The copies that run, in the order of their names in the request.
    package var copies: [MachineID]
    /// Whether the memory had to be written anew before it could be shared, because the machine shared it with an earlier
    /// template.
    package var copiedMemory: Bool
    /// How long the machine stood still, in milliseconds; nil where that is not known.
    package var stoodStillMilliseconds: Int64?
    /// What went wrong; nil where all copies run.
    package var error: CoveyError?

    /// Puts the parts together.
    package init(
        template: TemplateID, copies: [MachineID] = [], copiedMemory: Bool = false,
        stoodStillMilliseconds: Int64? = nil, error: CoveyError? = nil
    ) {
        self.template = template
        self.copies = copies
        self.copiedMemory = copiedMemory
        self.stoodStillMilliseconds = stoodStillMilliseconds
        self.error = error
    }
}

extension VirtualMachine {
    /// The fork that is still to be carried out; nil is none.
    package var pendingFork: ForkRequest? {
        guard let fork = spec.fork, status.forked?.template != fork.template else { return nil }
        return fork
    }

    /// Whether it is to begin as a copy of a machine that runs, or with a snapshot.
    package var beginsAsCopy: Bool { spec.origin != nil && status.beganWith != spec.origin?.template }

    /// Errors: why a machine that runs, or is about to, cannot be forked, before anything of it is stopped.
    ///
    /// - Parameter drivers: The drivers whose machines can be.
    package func checkFork(drivers: [DriverName], isSnapshot: Bool = false) throws(CoveyError) {
        let name = metadata.name
        let resource = ResourceReference("vm", name)
        try require(.capture)
        guard pendingFork == nil else {
            throw CoveyError(
                .conflict, "vm \(name) is already being forked", remedy: "try again when it has finished",
                resource: resource, retryable: true)
        }
        guard spec.wanted == .running, status.phase == .running || status.phase.isBeginning else {
            let start = finishedJobRemedy ?? "covey vm start \(name)"
            let remedy =
                status.phase == .paused
                ? "covey vm resume \(name)"
                : status.phase.holdsNothing
                    ? "copy a stopped VM with covey vm clone, or run \(start) first"
                    : "wait until it is running: covey vm wait \(name) --for running"
            throw CoveyError(
                .conflict, "vm \(name) is \(status.phase.rawValue); only a running VM can be forked",
                remedy: remedy, resource: resource)
        }
        try checkForkable(drivers: drivers, isSnapshot: isSnapshot)
    }

    /// Errors: what it has that two machines cannot have.
    package func checkForkable(drivers: [DriverName], isSnapshot: Bool = true) throws(CoveyError) {
        let name = metadata.name
        let resource = ResourceReference("vm", name)
        if let driver = status.driver, !drivers.contains(driver) {
            throw CoveyError(
                .unsupported, "the \(driver.rawValue) driver does not support \(isSnapshot ? "snapshots" : "forks")",
                remedy: drivers.contains(.qemu) ? DriverName.changeToQEMU(name) : nil, resource: resource)
        }
        guard spec.task == nil else {
            throw CoveyError(
                .conflict, "vm \(name) runs a task, which a copy would run as well",
                remedy: "prepare a VM with covey run, and copy that", resource: resource)
        }
        try checkOwnKernel(for: isSnapshot ? "a snapshot" : "a fork")
        if let share = spec.shares.first(where: { isSnapshot || !$0.mayBeCopied }) {
            throw CoveyError(
                .unsupported, "vm \(name) has the shared directory \(share.hostPath), which its copies cannot use",
                remedy: "create the VM without --share, and copy files in with covey cp or covey workspace",
                resource: resource)
        }
        if isSnapshot, let mount = spec.unclaimedVolumes.first(where: { !$0.readOnly }) {
            throw CoveyError(
                .conflict, "vm \(name) has left volume \(mount.volume) to another VM",
                remedy: "claim it back first: covey vm start \(name)", resource: resource)
        }
        if !isSnapshot, !spec.forksVolumes, let mount = spec.writableVolumes.first {
            throw CoveyError(
                .unsupported, "vm \(name) writes to volume \(mount.volume), which can have only one writer",
                remedy: "covey volume detach \(mount.volume) \(name), or attach it with :ro, or create the VM with "
                    + "--fork-volumes", resource: resource)
        }
        guard spec.scratch == nil else {
            throw CoveyError(
                .unsupported, "vm \(name) has a scratch disk, which its copies cannot share",
                remedy: "create the VM without --scratch", resource: resource)
        }
    }
}

extension MachineSpec {
    /// What is wanted of a copy of a machine that runs: as of a copy that stands still, and it goes on at once.
    package static func fork(of source: VirtualMachine, _ request: ForkRequest) -> MachineSpec {
        var spec = MachineClone(of: source).spec
        spec.source = nil
        spec.fork = nil
        spec.origin = MachineOrigin(
            machine: source.metadata.id, name: source.metadata.name, template: request.template)
        spec.wanted = .running
        spec.startRequest = 1
        spec.files = []
        if request.isSnapshot { spec.nextKernel = nil }
        if request.ttlFromStart, let ttl = request.ttlMilliseconds {
            spec.pendingTTL = PendingTTL(.milliseconds(ttl), action: spec.onExpiry)
        }
        spec.shares = source.spec.shares.filter(\.mayBeCopied)
        return spec
    }
}
