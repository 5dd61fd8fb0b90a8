/// What a suspend has kept of a run: its memory and the state of its devices, beside its disks.
package struct SuspendedRun: Hashable, Codable, Sendable {
    /// The run.
    package var runGeneration: Int64
    /// When its CPUs were stopped.
    package var at: Timestamp
    /// What is kept takes so much.
    package var size: ByteCount
    /// The fork that it was kept for, so that the machine goes on by itself; nil where it was suspended.
    package var template: TemplateID?
    /// Whether the memory was written with the devices, for a fork: only what goes on with it can become the template.
    @FalseWhenAbsent package var copiesMemory: Bool

    /// Puts the parts together.
    package init(
        runGeneration: Int64, at: Timestamp, size: ByteCount, template: TemplateID? = nil, copiesMemory: Bool = false
    ) {
        self.runGeneration = runGeneration
        self.at = at
        self.size = size
        self.template = template
        _copiesMemory = FalseWhenAbsent(wrappedValue: copiesMemory)
    }
}

extension MachineSpec {
    /// Whether the end of a run keeps its memory, as far as that is known before it is tried.
    package var endsSuspended: Bool {
        guard !deleting, !forceStop else { return false }
        return hold == nil ? wanted == .stopped && suspends : onHostShutdown == .suspend || suspends
    }
}

extension MachineSpec {
    /// Wants a run: one that goes on with what a suspend has kept, or one that boots.
    package mutating func wantStart(cold: Bool) {
        wanted = .running
        forceStop = false
        suspends = false
        startsCold = cold
        hold = nil
        startRequest += 1
    }
}

extension MachineStatus {
    /// Whether what a suspend has kept is of the current run: it must not go on then, since a start will go on with that.
    package var isKept: Bool { suspended?.runGeneration == runGeneration && runGeneration > 0 }
}

extension VirtualMachine {
    /// Errors: ``ErrorCode/conflict`` where its disk alone is not what the machine holds: much of that is in its memory.
    package func checkDiskIsWhole() throws(CoveyError) {
        guard status.suspended != nil else { return }
        let name = metadata.name
        throw CoveyError(
            .conflict, "vm \(name) is suspended, so its disk may be missing unflushed writes",
            remedy: "resume and stop it first: covey vm resume \(name) && covey vm stop \(name)",
            resource: ResourceReference("vm", name))
    }
}
