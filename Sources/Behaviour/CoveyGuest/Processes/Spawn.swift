internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// A process to start, with everything resolved.
struct Spawn {
    /// What a confined process sees of the kernel's files.
    struct Cover {
        /// The directory that becomes its `/dev`.
        let devices: String
        let maskedPaths: [String]
        let readOnlyPaths: [String]
    }

    /// Paths to execute, tried in order.
    var candidates: [String]
    var arguments: [String]
    /// `NAME=VALUE` each.
    var environment: [String]
    var directory: String
    var identity: Identity
    /// Standard input, output and error.
    var descriptors: [Int32]
    var controlsTerminal = false
    var resetsOOMScore = false
    var limits: [ResourceLimit] = []
    /// Whether it becomes PID 1 of a new PID namespace.
    var createsNamespace = false
    /// A pidfd of the process whose PID namespace it joins; nil is the agent's.
    var namespace: Int32?
    /// The cgroup that it enters; nil is the agent's.
    var group: MemberGroup?
    /// Whether those namespaces include one for cgroups.
    var seesOwnGroup = false
    /// Answers its calls of `inotify_add_watch`; nil leaves them to the kernel.
    var watches: WatchService?
    /// A bit for each capability that it can have; nil is all.
    var capabilities: UInt64?
    var filtersCalls: Bool = false
    var noNewPrivileges: Bool = false
    /// Unless it creates a namespace, this gives it a copy of the mount namespace that it joins.
    var cover: Cover?

    /// Starts the process. The caller owns the pidfd.
    func start() throws(LaunchFailure) -> (pid: Int32, pidfd: Int32) {
        var plan = covey_program()
        plan.user = identity.user
        plan.group = identity.group
        plan.descriptors = (descriptors[0], descriptors[1], descriptors[2])
        plan.controls_terminal = controlsTerminal ? 1 : 0
        plan.resets_oom_score = resetsOOMScore ? 1 : 0
        plan.creates_namespace = createsNamespace ? 1 : 0
        plan.namespace_pidfd = namespace ?? -1
        plan.sees_own_cgroup = seesOwnGroup ? 1 : 0
        plan.watch_channel = watches?.channel ?? -1
        plan.limits_capabilities = capabilities == nil ? 0 : 1
        plan.capabilities = capabilities ?? UInt64.max
        plan.filters_calls = filtersCalls ? 1 : 0
        plan.no_new_privileges = noNewPrivileges ? 1 : 0
        plan.cgroup = -1
        if let group {
            do throws(SystemError) {
                plan.cgroup = try openFile("\(group.path)/cgroup.procs", .writeOnly).release()
            } catch {
                throw explain(Int32(COVEY_PROGRAM_START), error.errno)
            }
        }
        defer { if plan.cgroup >= 0 { close(plan.cgroup) } }
        let rlimits = limits.map {
            covey_limit(
                resource: $0.resource ?? -1, soft: UInt64(bitPattern: $0.soft), hard: UInt64(bitPattern: $0.hard))
        }
        var pidfd: Int32 = -1
        let pid = withStrings(candidates) { candidates in
            withStrings(arguments) { arguments in
                withStrings(environment) { environment in
                    directory.withCString { directory in
                        identity.groups.withUnsafeBufferPointer { groups in
                            rlimits.withUnsafeBufferPointer { rlimits in
                                plan.candidates = UnsafePointer(candidates)
                                plan.arguments = UnsafePointer(arguments)
                                plan.environment = UnsafePointer(environment)
                                plan.folder = directory
                                plan.groups = groups.baseAddress
                                plan.group_count = groups.count
                                plan.limits = rlimits.baseAddress
                                plan.limit_count = rlimits.count
                                return spawn(&plan, &pidfd)
                            }
                        }
                    }
                }
            }
        }
        guard pid > 0 else { throw explain(plan.failed_stage, errno) }
        return (pid, pidfd)
    }

    private func spawn(_ plan: inout covey_program, _ pidfd: inout Int32) -> Int32 {
        guard let cover else { return covey_guest_spawn(&plan, &pidfd) }
        return withStrings(cover.maskedPaths) { masked -> Int32 in
            withStrings(cover.readOnlyPaths) { readOnly -> Int32 in
                cover.devices.withCString { devices -> Int32 in
                    plan.devices = devices
                    plan.masked_paths = UnsafePointer(masked)
                    plan.read_only_paths = UnsafePointer(readOnly)
                    return covey_guest_spawn(&plan, &pidfd)
                }
            }
        }
    }

    private func explain(_ stage: Int32, _ failure: Int32) -> LaunchFailure {
        let reason = String(cString: strerror(failure))
        let name = arguments.first ?? ""
        switch Int(stage) {
        case COVEY_PROGRAM_EXEC where failure == ENOENT || failure == ENOTDIR:
            let exists = candidates.contains { access($0.hasPrefix("/") ? $0 : "\(directory)/\($0)", F_OK) == 0 }
            guard exists else { return LaunchFailure(127, "\(name): not found in the VM") }
            return LaunchFailure(
                127, "\(name): its interpreter was not found; check its #! line, its line endings and its C library")
        case COVEY_PROGRAM_EXEC: return LaunchFailure(126, "\(name) cannot be executed: \(reason)")
        case COVEY_PROGRAM_FOLDER: return LaunchFailure(125, "directory \(directory): \(reason)")
        case COVEY_PROGRAM_USER: return LaunchFailure(125, "user \(identity.name): \(reason)")
        case COVEY_PROGRAM_TERMINAL: return LaunchFailure(125, "terminal: \(reason)")
        case COVEY_PROGRAM_CONFINEMENT: return LaunchFailure(125, "cannot confine the container: \(reason)")
        case COVEY_PROGRAM_LIMITS:
            let list = limits.map(\.description).joined(separator: ", ")
            return LaunchFailure(125, "ulimit \(list): \(reason); nofile is at most the sysctl fs.nr_open")
        case _: return LaunchFailure(125, "the VM could not start a process: \(reason)")
        }
    }
}
