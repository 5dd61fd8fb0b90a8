/// How a stack is forked.
package struct StackForkOptions: CopyOptions, Hashable {
    /// What a copy lacks unless it is asked for.
    package enum Grant: String, CaseIterable, Sendable {
        case egress, secrets, replicas, backups, labels
        case clusterPorts = "cluster-ports"
    }

    /// The name of the copy.
    package var name: String
    package var ttl: Duration?
    /// Nil keeps what each member has.
    package var idle: Duration?
    package var keeps: Set<Grant> = []
    /// The policy of the copy's networks, in place of `closed`.
    package var egress: EgressPolicy?
    /// The host directories that the copy gets, by those of the original.
    package var directories: [String: String] = [:]
    package var dryRun = false

    package init(name: String) { self.name = name }

    /// Errors: ``ErrorCode/invalid``.
    package func check() throws(CoveyError) {
        try Names.checkLabel(name, kind: "stack")
        if let ttl { try MachineLife.check(ttl, "--ttl") }
        if let idle { try MachineLife.check(idle, "--idle") }
        try checkCopy()
    }
}

/// What a fork has made of a stack, or would make.
package struct StackForkReport: Hashable, Codable, Sendable {
    package struct Member: Hashable, Codable, Sendable {
        package enum Start: String, Codable, Sendable {
            /// It continues with its original's memory.
            case memory
            case boot
            case stopped
        }

        package var name: String
        package var original: String
        package var start: Start
        /// Why it boots.
        package var reason: String?
        /// Empty in a dry run.
        package var addresses: [String] = []
        package var ports: [String] = []
        package var clusterPorts: [String] = []

        package init(name: String, original: String, start: Start) {
            self.name = name
            self.original = original
            self.start = start
        }
    }

    package var name: String
    package var members: [Member] = []
    /// What differs from the original, for people.
    package var notes: [String] = []

    package init(name: String) { self.name = name }
}
