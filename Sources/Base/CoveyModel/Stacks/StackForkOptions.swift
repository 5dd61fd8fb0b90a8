/// How a stack is forked.
package struct StackForkOptions: Hashable, Sendable {
    /// What a copy lacks unless it is asked for.
    package enum Grant: String, CaseIterable, Sendable {
        case egress, secrets, replicas, backups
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
        try egress?.check()
        guard egress == nil || !keeps.contains(.egress) else {
            throw CoveyError(.invalid, "--egress and --keep egress contradict each other", remedy: "omit one of them")
        }
        for path in Array(directories.keys) + directories.values {
            let parts = path.split(separator: "/")
            guard path.hasPrefix("/"), !parts.isEmpty, !parts.contains(".."), !parts.contains(".") else {
                throw CoveyError(
                    .invalid, "the directory \"\(path)\" is not an absolute path", remedy: "write --dir /OLD=/NEW")
            }
        }
    }

    /// Where the copy has a path of the host; nil if it has the same.
    package func replacement(for path: String) -> String? {
        let parts = path.split(separator: "/")
        let matches = directories.map { (old: $0.key.split(separator: "/"), new: $0.value.split(separator: "/")) }
            .filter { parts.starts(with: $0.old) }
        guard let match = matches.max(by: { $0.old.count < $1.old.count }) else { return nil }
        return "/" + (match.new + parts.dropFirst(match.old.count)).joined(separator: "/")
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
