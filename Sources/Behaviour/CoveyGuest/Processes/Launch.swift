internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// What every program of a machine gets.
struct ProgramDefaults {
    var environment: [String: String] = [:]
    var folder: String?
    var user: String?
    var resetsOOMScore = false
    var limits: [ResourceLimit] = []
    var stopSignal = SIGTERM
    /// Supplementary groups, by name or number.
    var groups: [String] = []
    /// Starts the VM's command, and knows the namespace that other processes join; nil unless the agent is the init.
    var main: MainProcess?
    /// Whether the VM has neither a main process nor an init.
    var isIdle = false
    var oomKills: OOMWatch?
    /// Nil for a VM without shares.
    var watches: WatchService?
    /// Nil for the agent's own helpers, and for a VM that is no container.
    var confinement: WorkloadConfinement?
    /// Nil for the agent's own helpers.
    var trust: GuestTrust?
    /// ``environment`` without the secrets.
    var configuredEnvironment: [String: String] = [:]

    /// ``main`` if it is to start this request.
    func main(for request: GuestExecRequest) -> MainProcess? {
        request.id == mainExecID || request.isCommand && isIdle ? main : nil
    }

    /// The same limits and namespace, without the image's environment, user and directory.
    var bare: ProgramDefaults {
        ProgramDefaults(
            resetsOOMScore: resetsOOMScore, limits: limits, main: main, watches: watches, confinement: confinement)
    }
}

extension ProgramDefaults {
    /// What the machine's configuration says.
    init(_ configuration: GuestConfiguration, trust: GuestTrust?, resetsOOMScore: Bool) {
        self.trust = trust
        configuredEnvironment = configuration.image.environment.merging(configuration.environment) { $1 }
        set(configuration.secrets)
        let runtime = configuration.runtime ?? RuntimeOptions()
        folder = runtime.workingDirectory ?? configuration.image.workingDirectory
        user = runtime.user ?? configuration.image.user
        limits = runtime.ulimits
        groups = runtime.groups
        stopSignal = (runtime.stopSignal ?? configuration.image.stopSignal).flatMap(LinuxSignal.number) ?? SIGTERM
        isIdle = configuration.purpose == .idle
        if getpid() == 1 {
            main = MainProcess(
                noInit: runtime.noInit, needsNamespace: configuration.hidesOtherProcesses,
                group: configuration.limits == nil ? nil : MemberGroup.workload)
        }
        confinement = WorkloadConfinement(configuration)
        self.resetsOOMScore = resetsOOMScore
    }

    mutating func set(_ secrets: GuestSecrets) {
        environment = configuredEnvironment.merging(secrets.variables) { $1 }
    }
}

/// A program that runs.
struct LaunchedProgram {
    var pid: Int32
    var pidfd: Int32
    /// What the agent writes standard input to; with a terminal, a second descriptor of its master.
    var input: Int32?
    var output: Int32
    var error: Int32?
}

/// A program that could not be started.
struct LaunchFailure: Error {
    var exit: GuestExit
    init(_ code: Int32, _ message: String) { exit = .notStarted(code: code, message: message) }
}

/// The path list where neither image nor request has one.
let defaultSearchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

/// Where the programs are that images may lack; looked into last.
let toolPrograms = "/run/covey/tools/bin"

/// Starts a program with its descriptors.
func launch(_ request: GuestExecRequest, _ defaults: ProgramDefaults) throws(LaunchFailure) -> LaunchedProgram {
    let program = request.program
    guard let name = program.arguments.first, !name.isEmpty else { throw LaunchFailure(127, "no command was given") }
    let user = program.user ?? defaults.user
    let accounts = Accounts.ofThisRoot()
    guard var identity = accounts.identity(user) else {
        throw LaunchFailure(125, "the VM has no user or group \(user ?? "root")")
    }
    for name in defaults.groups {
        guard let group = accounts.identity(":\(name)")?.group else {
            throw LaunchFailure(125, "the VM has no group \(name)")
        }
        if !identity.groups.contains(group) { identity.groups.append(group) }
    }
    var environment = defaults.environment.merging(program.environment) { $1 }
    if environment["PATH"] == nil { environment["PATH"] = defaultSearchPath }
    if environment["HOME"] == nil { environment["HOME"] = identity.home }
    let trusting: [String: String]? = defaults.trust?.prepare(
        environment, arguments: program.arguments, directory: program.workingDirectory ?? defaults.folder)
    environment.merge(trusting ?? [:]) { $1 }
    var directory =
        program.workingDirectory ?? defaults.folder ?? (request.isLogin && fileExists(identity.home) ? "~" : "/")
    if request.isLogin {
        environment.merge(["USER": identity.name, "LOGNAME": identity.name]) { own, _ in own }
        directory = identity.absolute(directory)
    }
    if environment["HOSTNAME"] == nil { environment["HOSTNAME"] = currentHostname() }
    if environment["TERM"] == nil && program.terminal { environment["TERM"] = "xterm" }
    let candidates =
        name.contains("/")
        ? [name]
        : (environment["PATH"] ?? "")[...].parts(58).map { "\($0)/\(name)" } + ["\(toolPrograms)/\(name)"]
    if request.isCommand, let path = program.workingDirectory {
        attempt { () throws(SystemError) in try makeFolder(resolvedPath(path), mode: 0o755) }
    }
    let descriptors = try openDescriptors(request, owner: identity)
    defer { for descriptor in Set(descriptors.theirs) { close(descriptor) } }
    var spawn = Spawn(
        candidates: candidates, arguments: program.arguments,
        environment: environment.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" },
        directory: directory, identity: identity,
        descriptors: descriptors.theirs, controlsTerminal: program.terminal, resetsOOMScore: defaults.resetsOOMScore,
        limits: defaults.limits, watches: defaults.watches)
    defaults.main?.place(&spawn)
    do throws(LaunchFailure) {
        // Outside the command's namespace it would see the other containers.
        if defaults.main != nil, spawn.namespace == nil, !defaults.isIdle, request.id != mainExecID,
            defaults.confinement?.isActive == true
        {
            throw LaunchFailure(125, "the container's command has exited")
        }
        try defaults.confinement?.apply(to: &spawn, isPrivileged: program.privileged)
        let started =
            if let main = defaults.main(for: request) { try main.start(spawn) } else { try spawn.start() }
        return LaunchedProgram(
            pid: started.pid, pidfd: started.pidfd, input: descriptors.input, output: descriptors.output,
            error: descriptors.error)
    } catch {
        for descriptor in Set(descriptors.ours) { close(descriptor) }
        throw error
    }
}

private func currentHostname() -> String {
    var system = utsname()
    _ = uname(&system)
    return withUnsafeBytes(of: system.nodename) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
}

private struct Descriptors {
    var theirs: [Int32] = []
    var input: Int32?
    var output: Int32 = -1
    var error: Int32?
    var ours: [Int32] { [input, output, error].compactMap(\.self) }
}

private func openDescriptors(
    _ request: GuestExecRequest, owner: Identity
) throws(LaunchFailure) -> Descriptors {
    var result = Descriptors()
    do throws(SystemError) {
        if request.program.terminal {
            var master: Int32 = -1
            var slave: Int32 = -1
            try check("open", "/dev/ptmx") { covey_open_terminal(&master, &slave) }
            _ = covey_resize_terminal(master, request.terminalSize.rows, request.terminalSize.columns)
            // Group tty where the image has it under Debian's and Alpine's number; a file system may refuse.
            _ = fchown(slave, owner.user, 5)
            result.theirs = [slave, slave, slave]
            result.output = master
            result.input = try check("fcntl F_DUPFD_CLOEXEC") { fcntl(master, F_DUPFD_CLOEXEC, 3) }
            return result
        }
        if request.program.standardInput {
            var input = try makePipe()
            result.theirs = [input.takeFirst().release()]
            let writer = input.takeSecond()
            try setNonBlocking(writer.raw)
            result.input = writer.release()
        } else {
            result.theirs = [try openFile("/dev/null", .readOnly).release()]
        }
        let output = try outputPipe(&result)
        result.output = output
        result.error = try outputPipe(&result)
        // Opening /dev/stdout checks the pipe's permissions, also after an entrypoint has switched to another user.
        for pipe in result.ours {
            _ = fchown(pipe, owner.user, owner.group)
            _ = fchmod(pipe, 0o666)
        }
        return result
    } catch {
        for descriptor in Set(result.theirs + result.ours) where descriptor >= 0 { close(descriptor) }
        throw LaunchFailure(125, "the VM could not start a process: \(error)")
    }
}

/// Calls `body` with a NULL-terminated array of C strings.
func withStrings<R>(_ strings: [String], _ body: (UnsafeMutablePointer<UnsafeMutablePointer<CChar>?>) -> R) -> R {
    var pointers: [UnsafeMutablePointer<CChar>?] = strings.map { strdup($0) } + [nil]
    defer { for pointer in pointers { free(pointer) } }
    return pointers.withUnsafeMutableBufferPointer { buffer in
        guard let base = buffer.baseAddress else { preconditionFailure("an array with an element has a base") }
        return body(base)
    }
}

/// Adds a pipe's writing end to the program's descriptors, and returns the reading end, which never blocks.
private func outputPipe(_ result: inout Descriptors) throws(SystemError) -> Int32 {
    var pipe = try makePipe()
    let reader = pipe.takeFirst()
    try setNonBlocking(reader.raw)
    result.theirs.append(pipe.takeSecond().release())
    return reader.release()
}
