/// How a VM's processes are run, where that differs from the image and the defaults.
package struct RuntimeOptions: Hashable, Codable, Sendable {
    /// `name`, `uid`, `name:group` or `uid:gid` of the command, execs and probes; nil is the image's.
    package var user: String?
    /// Their working directory, created if it is missing; nil is the image's.
    package var workingDirectory: String?
    /// The guest's host name; nil is the VM's name.
    package var hostname: String?
    /// File systems in memory.
    @EmptyWhenAbsent package var tmpfs: [TmpfsMount] = []
    /// Resource limits.
    @EmptyWhenAbsent package var ulimits: [ResourceLimit] = []
    /// Kernel parameters, set at each boot; nil is none.
    package var sysctls: [String: String]?
    /// The signal that asks the command to stop, by name or number; nil is the image's, else SIGTERM.
    package var stopSignal: String?
    /// Whether the command is PID 1 of a PID namespace instead of running under an init.
    @FalseWhenAbsent package var noInit = false
    /// Entries of `/etc/hosts`.
    @EmptyWhenAbsent package var extraHosts: [ExtraHost] = []
    /// Whether the root file system is mounted read-only.
    @FalseWhenAbsent package var readOnlyRoot = false
    /// Where the guest has a socket of the Docker API.
    package var dockerSocket: String?
    /// Whether the image's entrypoint and command are left out.
    @FalseWhenAbsent package var noCommand = false
    /// Whether traffic to and from other VMs is blocked.
    @FalseWhenAbsent package var isolated = false
    /// Supplementary groups of the command, execs and probes, by name or number.
    @EmptyWhenAbsent package var groups: [String] = []
    /// How the guest resolves names; nil uses its first network's DNS server.
    package var resolver: ResolverOptions?
    /// Whether it may connect to services on its host, whatever its networks allow.
    @FalseWhenAbsent package var reachesHost = false
    /// Nil for a VM that always has a kernel of its own.
    package var kernelSharing: KernelSharing?
    /// The secrets that its processes get as variables and files.
    @EmptyWhenAbsent package var secrets: [SecretUse] = []
    /// Headers that the egress proxy sets.
    @EmptyWhenAbsent package var headers: [HeaderRule] = []
    /// For volumes that are mounted in part, or at several paths.
    @EmptyWhenAbsent package var volumeViews: [VolumeView] = []
    /// Nil confines it with the defaults while it shares a kernel, and otherwise not at all.
    package var confinement: Confinement?
    /// The mount points at which an empty volume does not get the image's files.
    @EmptyWhenAbsent package var unseededPaths: [String] = []

    /// The defaults.
    package init() {}

    /// Whether an older guest agent would ignore some of them.
    package var needsContainerAgent: Bool { readOnlyRoot || dockerSocket != nil }

    /// These options; nil if they change nothing.
    package var unlessDefault: RuntimeOptions? { self == RuntimeOptions() ? nil : self }
}

extension VirtualMachine {
    /// The guest's host name.
    package var hostname: String { spec.runtime?.hostname ?? String(metadata.name.prefix(63)) }
}
