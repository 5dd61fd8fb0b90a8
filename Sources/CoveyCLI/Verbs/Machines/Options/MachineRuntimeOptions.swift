internal import ArgumentParser
internal import CoveyAPI
internal import CoveyModel

/// The options of `run` and `vm create` that set up the VM's processes.
struct MachineRuntimeOptions: ParsableArguments, Sendable {
    @Option(name: [.long, .customShort("u")], help: "Run as NAME, UID, NAME:GROUP or UID:GID (default: the image's).")
    var user: String?

    @Option(name: [.long, .customShort("w")], help: "The working directory; created if it is missing.")
    var workdir: String?

    @Option(help: "The guest's host name (default: the VM's name).")
    var hostname: String?

    @Option(help: "Mount a file system in memory, as PATH or PATH:OPTIONS, such as /cache:size=64m,exec.")
    var tmpfs: [String] = []

    @Option(help: "The size of /dev/shm (default: half of the memory).")
    var shmSize: ByteCount?

    @Option(help: "A resource limit, as NAME=SOFT[:HARD], such as nofile=1024:4096.")
    var ulimit: [String] = []

    @Option(help: "A kernel parameter of the guest, as NAME=VALUE.")
    var sysctl: [KeyValue] = []

    @Option(help: "The signal that asks the command to stop (default: the image's, else SIGTERM).")
    var stopSignal: String?

    @Option(help: "How long a stop waits before it kills the command (default: 10s).")
    var stopTimeout: DurationArgument?

    @Flag(
        name: .customLong("init"), inversion: .prefixedNo,
        help: "Run the command under an init, or as PID 1 of a PID namespace.")
    var usesInit = true

    /// Puts them into a request. Errors: ``ErrorCode/invalid``.
    func apply(to request: inout MachineRequest) throws {
        var runtime = RuntimeOptions()
        runtime.user = user
        runtime.workingDirectory = workdir
        runtime.hostname = hostname
        runtime.tmpfs = try tmpfs.map { try TmpfsMount(text: $0) }
        if let shmSize { runtime.tmpfs.append(TmpfsMount(path: "/dev/shm", options: ["size=\(shmSize.bytes)"])) }
        runtime.ulimits = try ulimit.map { try ResourceLimit(text: $0) }
        if !sysctl.isEmpty { runtime.sysctls = sysctl.map }
        runtime.stopSignal = stopSignal
        runtime.noInit = !usesInit
        request.runtime = runtime.unlessDefault
        request.stopTimeout = stopTimeout?.duration
    }
}
