/// A way to run a command that cannot honour every VM option. `run`, stacks and the API's create honour them all.
package enum RunMethod: Sendable, CaseIterable {
    /// A task from an image.
    case task
    /// A task from a snapshot or a pool.
    case taskFromSnapshot
    /// `run --pool`.
    case pool

    /// Errors: ``ErrorCode/invalid`` naming the options that would be ignored.
    package func check(_ request: MachineRequest) throws(CoveyError) {
        switch self {
        case .task: try Self.checkTask(request)
        case .taskFromSnapshot:
            try Self.checkTask(request)
            var allowed = Self.common(request)
            (allowed.program, allowed.placement) = (request.program, request.placement.inherited ?? Placement())
            allowed.runtimeOptions.user = request.runtime?.user
            allowed.runtimeOptions.workingDirectory = request.runtime?.workingDirectory
            guard request != allowed else { return }
            throw CoveyError(
                .invalid, "the VM of this task is configured by the snapshot, not by \(request.flags(beyond: allowed))",
                remedy: "of the VM options, use only --label, --env, --secret, --secret-file, --user, --workdir, "
                    + "--priority and --preemptible")
        case .pool:
            var allowed = Self.common(request)
            (allowed.ttl, allowed.egress) = (request.ttl, request.egress)
            guard request != allowed else { return }
            throw Self.poolRefusal(of: request.flags(beyond: allowed))
        }
    }

    /// The error for options that `run --pool` cannot honour.
    package static func poolRefusal(of flags: String) -> CoveyError {
        CoveyError(
            .invalid,
            "a pool's VMs are configured by its snapshot, not by \(flags): the only VM options allowed with --pool are "
                + "--name, --label, --env, --env-file, --secret, --secret-file, --ttl, --egress and --timeout")
    }

    /// The options that any VM from a snapshot can get.
    private static func common(_ request: MachineRequest) -> MachineRequest {
        var allowed = MachineRequest(image: "")
        (allowed.name, allowed.labels, allowed.environment) = (request.name, request.labels, request.environment)
        allowed.removeWhenStopped = request.removeWhenStopped
        allowed.runtimeOptions.secrets = request.runtimeOptions.secrets
        return allowed
    }

    private static func checkTask(_ request: MachineRequest) throws(CoveyError) {
        let refused: [(String, (inout MachineRequest) -> Void)] = [
            ("a restart policy", { $0.restart = nil }),
            ("an expiry", { ($0.ttl, $0.onExpiry, $0.idleStop) = (nil, nil, nil) }),
            (
                "a sleep",
                {
                    $0.idle = nil
                    $0.autoResume = nil
                }
            ),
            (
                "a health or ready check",
                { ($0.health, $0.imageHealth, $0.ready, $0.readyProbe) = (nil, nil, nil, nil) }
            ),
            ("options for host reboots", { ($0.startAtBoot, $0.onHostShutdown) = (false, nil) }),
            ("a VM that is protected or not started", { ($0.protected, $0.noStart) = (false, false) }),
            ("options for later starts and forks", { ($0.claimsAtStart, $0.forksVolumes) = (false, false) }),
            (
                "a port without a host port",
                { ($0.ports, $0.publishesAll) = ($0.ports.filter { $0.hostPort != 0 }, false) }
            ),
            ("an anonymous volume", { $0.volumes.removeAll { $0.volume.isEmpty || $0.anonymous } }),
            ("a failover policy", { ($0.placement.onPartition, $0.placement.replicateMilliseconds) = (nil, nil) }),
            ("a limit on a replica's age", { $0.placement.maxReplicaAgeMilliseconds = nil }),
        ]
        let remedy = "omit it: each attempt has a VM of its own, and a lost one is retried"
        guard request.program?.terminal != true, request.program?.standardInput != true else {
            throw CoveyError(.invalid, "a task cannot have a terminal or standard input", remedy: remedy)
        }
        for (what, remove) in refused {
            var allowed = request
            remove(&allowed)
            guard request != allowed else { continue }
            throw CoveyError(.invalid, "a task cannot have \(what) (\(request.flags(beyond: allowed)))", remedy: remedy)
        }
    }
}

extension MachineRequest {
    /// The flags in which it differs from a request with fewer options. A flag that restates a default has no name.
    fileprivate func flags(beyond other: MachineRequest) -> String {
        let (own, rest) = (asMachine, other.asMachine)
        var flags = MachineField.all.filter { $0.read(own) != $0.read(rest) }.compactMap(\.flag)
        // These have no value that the table could read back.
        if noStart != other.noStart { flags.append("no-start") }
        if publishesAll != other.publishesAll { flags.append("publish-all") }
        if cold != other.cold { flags.append("cold") }
        if networks != other.networks, networks == [] { flags.append("network") }
        if runtime?.tmpfs.contains(where: { $0.path == "/dev/shm" }) == true, flags.contains("tmpfs") {
            flags.append("shm-size")
        }
        return flags.isEmpty ? "an option that restates its default" : flags.map { "--\($0)" }.joined(separator: ", ")
    }

    private var asMachine: VirtualMachine {
        let now = Timestamp(milliseconds: 0)
        var spec = MachineSpec(self, cpus: 0, memory: ByteCount(0), accel: .auto)
        spec.expiresAt = ttl.map { now.advanced(by: $0) }
        // Health options without a probe change the image's check, for which this one stands in.
        let standIn = HealthCheck(Probe(.exec([""])))
        spec.health = health ?? imageHealth.map { try? $0.applied(to: standIn) } ?? standIn
        let metadata = Metadata<VirtualMachine>(
            id: MachineID(high: 0, low: 0), name: "", tenant: "", labels: labels, createdAt: now)
        return VirtualMachine(metadata: metadata, spec: spec, status: MachineStatus())
    }
}
