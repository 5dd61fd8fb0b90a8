internal import CoveyGuardProtocol
internal import CoveySystem
internal import CoveyValues
internal import Glibc

extension Guard {
    private static let errorLogLimit = ByteCount.kibibytes(64)

    /// Starts a process: written down, then group, pipes, process, written down again. What fails is undone.
    func start(_ spawn: GuardSpawn, _ descriptors: ReceivedDescriptors) throws -> GuardedProcess {
        try spawn.check()
        guard !fence.forbids(spawn.name, at: bootTime()) else {
            throw CoveyError(.unavailable, "this node has lost contact with its cluster, so no HA VM may start")
        }
        if fence.covered.contains(spawn.name), let watchdogFailure {
            throw CoveyError(
                .unsupported, "no HA VM may start: \(watchdogFailure)",
                remedy:
                    "check cluster.watchdog, and that nothing else uses the device, such as systemd's RuntimeWatchdogSec"
            )
        }
        guard spawn.descriptorNumbers.count == descriptors.raw.count else {
            throw CoveyError(
                .invalid, "received \(descriptors.raw.count) descriptors, expected \(spawn.descriptorNumbers.count)")
        }
        var outlets: [(outlet: Outlet, number: Int32)] = []
        if let console = spawn.console {
            outlets.append((Outlet(path: console.path, policy: .newest, limit: console.limit), console.number))
        }
        if let path = spawn.errorLog {
            outlets.append((Outlet(path: path, policy: .first, limit: Self.errorLogLimit), 2))
        }
        let record = ProcessRecord(
            name: spawn.name, mark: spawn.mark, bootID: bootID, outlets: outlets.map(\.outlet))
        let busy = draining.values.reduce(into: Set<String>()) { $0.formUnion($1) }
        if let taken = outlets.first(where: { busy.contains($0.outlet.fifo) }) {
            throw CoveyError(
                .unavailable, "log \(taken.outlet.path) is still being written", remedy: "try again shortly")
        }
        if case .repeated(let process) = try table.begin(record) { return process }
        var undo = Undo()
        undo.add { [self] in
            table.failed(spawn.name)
            saveOrNote()
        }
        do {
            try save()
            let process = try begin(spawn, descriptors, outlets, &undo)
            saveOrNote()
            return process
        } catch {
            undo.run()
            throw error
        }
    }

    private func begin(
        _ spawn: GuardSpawn, _ descriptors: ReceivedDescriptors, _ outlets: [(outlet: Outlet, number: Int32)],
        _ undo: inout Undo
    ) throws -> GuardedProcess {
        let name = spawn.name
        let limits = ControlGroupLimits(
            memory: spawn.memory, tasks: spawn.tasks.map(Int.init), milliCPUs: spawn.milliCPUs.map(Int.init))
        undo.add { [self] in
            do { _ = try groups.remove(name) } catch { note("\(error)") }
        }
        refusedLimits.formUnion(try groups.make(name, limits: limits))
        if spawn.requiresCPULimit, let milliCPUs = spawn.milliCPUs {
            do throws(SystemError) {
                try groups.limitCPU(of: name, to: Int(milliCPUs))
            } catch {
                throw CoveyError(
                    .unsupported, "this host cannot enforce a limit on CPU time",
                    remedy: "enable the cgroup controller cpu, or create the VM with whole --cpus and no --cpu-limit",
                    cause: error)
            }
        }
        var map: [Int32: Int32] = [:]
        for (number, raw) in zip(spawn.descriptorNumbers, descriptors.raw) { map[number] = raw }
        let memberships = ReceivedDescriptors(try groups.openMembership(name))
        var readers: [(outlet: Outlet, raw: Int32)] = []
        var writers: [ReceivedDescriptors] = []
        for (outlet, number) in outlets {
            let (reader, writer) = try makeFIFO(outlet.fifo, for: outlet.policy)
            undo.add {
                _ = close(reader)
                do { try removeFile(outlet.fifo) } catch { note("\(error)") }
            }
            readers.append((outlet, reader))
            writers.append(ReceivedDescriptors([writer]))
            map[number] = writer
        }
        var plan = SpawnPlan(
            arguments: spawn.arguments, environment: spawn.environment, workingDirectory: spawn.workingDirectory,
            descriptors: map, groups: memberships.raw,
            rights: spawn.serving.map { .serving($0, groups: spawn.groups) }
                ?? .confined(user: spawn.user, groups: spawn.groups),
            isIsolated: spawn.isolatesNetwork, openFiles: spawn.openFiles.map(Int.init))
        plan.jail = spawn.jail
        let started: SpawnedProcess
        do throws(SystemError) {
            started = try plan.start()
            writers = []
        } catch { throw explained(error, spawn) }
        let pid = started.pid
        // A child that nobody has reaped is in /proc.
        let startTime = ProcessFacts(pid: pid)?.startTime ?? 0
        table.started(name, pid: pid, startTime: startTime)
        watch(name, LiveProcess(started.takeDescriptor()))
        for (outlet, raw) in readers { drain.add(outlet, descriptor: raw, beginsAnew: outlet.policy == .first) }
        return GuardedProcess(name: name, pid: pid, startTime: startTime, bootID: bootID)
    }

    private func explained(_ error: SystemError, _ spawn: GuardSpawn) -> CoveyError {
        let program = spawn.arguments.first ?? ""
        switch (error.call, error.errno) {
        case ("execve", ENOENT):
            return CoveyError(
                .notFound, "executable \(program) or its loader does not exist", remedy: "install it",
                resource: ResourceReference("program", program))
        case ("execve", ENOEXEC):
            return CoveyError(.invalid, "\(program) is not an executable for this architecture", cause: error)
        case (SpawnPlan.openingFolder, let errno):
            let folder = spawn.serving?.path ?? ""
            let reference = ResourceReference("folder", folder)
            return switch errno {
            case ENOENT:
                CoveyError(
                    .notFound, "the directory \(folder) does not exist",
                    remedy: "create it, or share another directory",
                    resource: reference)
            case ENOTDIR:
                CoveyError(
                    .invalid, "\(folder) is not a directory or a regular file",
                    remedy: "sockets and devices cannot be shared",
                    resource: reference)
            case EACCES:
                CoveyError(
                    .denied, "user \(spawn.user) may not read the directory \(folder)",
                    remedy: "a share uses its user's permissions: share a directory that the user can list",
                    resource: reference)
            case ETIMEDOUT:
                // Nothing that is tried again at once: each try keeps the guard from all else.
                CoveyError(
                    .deadline, "the file system of the directory \(folder) does not respond",
                    remedy: "restore its server, unmount it, or share another directory", resource: reference)
            case _: error.coveyError.with(context: "the directory \(folder) cannot be shared")
            }
        case (SpawnPlan.makingNamespace, _):
            return CoveyError(
                .unsupported, "this host cannot create a user namespace, so directories cannot be shared",
                remedy: "check sysctl user.max_user_namespaces", cause: error)
        case ("setns", _), (SpawnPlan.mountingFolder, _):
            return error.coveyError.with(context: "the directory \(spawn.serving?.path ?? "") cannot be shared here")
        case ("chdir", ENOENT), ("chdir", ENOTDIR):
            return CoveyError(.invalid, "process \(spawn.name) cannot start in \(spawn.workingDirectory)", cause: error)
        case (_, _): return error.coveyError.with(context: "process \(spawn.name) cannot be started")
        }
    }

    /// A pipe with a name.
    ///
    /// The writing end of standard error is open for reading too, so that its owner never lacks a reader. That of a
    /// console is for writing alone: QEMU takes no other for a log, and drops what it cannot write while no guard reads.
    private func makeFIFO(
        _ path: String, for policy: Outlet.Policy
    ) throws(SystemError) -> (reader: Int32, writer: Int32) {
        if isFIFO(path) { try removeFile(path) }
        try check("mkfifo", path) { mkfifo(path, 0o600) }
        let access: OpenFlags =
            switch policy {
            case .newest: .writeOnly
            case .first: .readWrite
            }
        do throws(SystemError) {
            let reader = try openFile(path, [.readOnly, .nonBlocking, .noFollow])
            let writer = try openFile(path, [access, .noFollow])
            return (reader.release(), writer.release())
        } catch {
            _ = unlink(path)
            throw error
        }
    }

    /// Opens the pipe of an earlier guard for reading; nil where it is gone.
    func openFIFO(_ path: String) throws(SystemError) -> Int32? {
        guard isFIFO(path) else { return nil }
        return try openFile(path, [.readOnly, .nonBlocking, .noFollow]).release()
    }

    private func isFIFO(_ path: String) -> Bool {
        var information = stat()
        return lstat(path, &information) == 0 && information.st_mode & S_IFMT == S_IFIFO
    }

    /// Watches a process for its end.
    func watch(_ name: String, _ process: LiveProcess) {
        live[name] = process
        do throws(SystemError) {
            try loop.add(process.descriptor.raw, .readable) { [unowned self] _ in processMayHaveEnded(name) }
        } catch {
            // The kernel is out of memory: looking again is all that is left.
            note("cannot watch process \(name): \(error)")
            loop.after(.seconds(1)) { [unowned self] in
                if live[name] === process { watch(name, process) }
            }
        }
    }
}

/// What is to be done when a later step fails, newest first.
struct Undo {
    private var steps: [() -> Void] = []

    mutating func add(_ step: @escaping () -> Void) { steps.append(step) }

    mutating func run() {
        for step in steps.reversed() { step() }
        steps = []
    }
}
