package import CoveyGuestProtocol
package import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM

extension NodeAgent {
    /// Starts a program in a machine's guest and returns its channel.
    ///
    /// Errors: ``ErrorCode/conflict`` where the machine does not run, ``ErrorCode/deadline`` where its guest does not
    /// answer. The program may have started only after ``ErrorCode/outcomeUnknown`` or a cancellation.
    package func exec(_ machine: MachineID, _ request: GuestExecRequest) async throws -> ExecChannel {
        try await holding(machine, exec: request.id) { try await start(request, in: machine) }
    }

    /// Keeps an exec's recording while `body` runs, however many other execs finish meanwhile.
    package func holding<T>(_ machine: MachineID, exec: String, _ body: () async throws -> T) async rethrows -> T {
        try await channels.holding(machine, exec, body)
    }

    private func start(_ request: GuestExecRequest, in machine: MachineID) async throws -> ExecChannel {
        let worker = try await runningWorker(machine)
        let (session, generation) = try await worker.session(within: .seconds(60))
        // A repeat of the same request finds its program recorded already.
        if let channel = channels.channels(machine).first(where: { $0.id == request.id }) { return channel }
        if request.timeout != nil || request.isLogin, !session.hello.abilities.contains(.sandboxes) {
            throw CoveyError.agentTooOld(to: "run a command with a timeout or as a login")
        }
        if request.program.hasLongArguments, !session.hello.abilities.contains(.confinement) {
            throw CoveyError.agentTooOld(to: "run a command with such long arguments")
        }
        try await channels.prune(
            channels.describe(machine, request.id, as: request.program, timeout: request.timeout), of: machine)
        var request = request
        request.program.environment.merge(worker.vm.run?.environment ?? [:]) { own, _ in own }
        let stream: any GuestExecStream
        do { stream = try await session.run(request) } catch let error as CoveyError where error.code == .outcomeUnknown
        {
            // If it does start, it is listed and recorded like any other.
            _ = try await worker.follow(request.id, session, nil, generation: generation)
            throw error
        }
        return try await worker.follow(request.id, session, stream, generation: generation)
    }

    /// The channel of a program that runs, or ran and was recorded. Errors: ``ErrorCode/notFound``.
    package func channel(_ machine: MachineID, _ exec: String) async throws -> ExecChannel {
        if let channel = channels.channels(machine).first(where: { $0.id == exec }) { return channel }
        let recorded = Journal(folder: node.layout.journal(machine, exec: exec))
        let isRecorded = try await node.pool.run { recorded.exists }
        let record = try await repositories.machines.get(machine)
        var isMain = exec == mainExecID && record.spec.program != nil
        if exec == mainExecID, !isMain, !isRecorded, let id = record.spec.imageID {
            isMain = record.spec.mainProgram(in: try await repositories.images.get(id).status.configuration) != nil
        }
        guard isRecorded || isMain else {
            throw CoveyError.execNotFound(exec, in: record.metadata.name)
        }
        return channels.channel(machine, exec)
    }

    /// The programs that run in a machine's guest, and those whose recorded end nobody has discarded.
    package func execs(_ machine: VirtualMachine) async throws -> [ExecRecord] {
        let id = machine.metadata.id
        var records = try await recordedExecs(machine)
        do {
            for info in try await runningWorker(id).session(within: .seconds(30)).session.execs()
            where !info.id.hasPrefix(GuestShell.idPrefix) {
                var record = try await node.pool.run { [node] in
                    try ExecRecord(info.id, machine, Journal(folder: node.layout.journal(id, exec: info.id)))
                }
                record.running = info.exit == nil
                record.exitCode = info.exit?.code
                record.pid = record.running ? info.pid : nil
                (record.workingDirectory, record.standardInput) = (
                    info.program?.workingDirectory, info.program?.standardInput
                )
                records[info.id] = record
            }
        } catch let error as CoveyError where error.code == .conflict {
            // It does not run; what its programs came to was recorded. In one that is paused or asleep they are there.
            if machine.spec.wanted == .paused || machine.isDormant {
                records = try await recordedExecs(machine, open: true)
            }
        }
        return records.values.sorted {
            ($0.startedAt ?? .init(milliseconds: 0), $0.id) < ($1.startedAt ?? .init(milliseconds: 0), $1.id)
        }
    }

    /// The programs that have a journal, by id: those that have ended, and where `open` all.
    private func recordedExecs(_ machine: VirtualMachine, open: Bool = false) async throws -> [String: ExecRecord] {
        let (layout, id) = (node.layout, machine.metadata.id)
        return try await node.pool.run {
            var records: [String: ExecRecord] = [:]
            for exec in try layout.recordedExecs(id) {
                let record = try ExecRecord(exec, machine, Journal(folder: layout.journal(id, exec: exec)))
                if open || record.exitCode != nil { records[exec] = record }
            }
            return records
        }
    }

    /// Sends a signal to a program in a guest.
    package func signal(_ machine: MachineID, exec: String, _ number: Int32) async throws {
        try await runningWorker(machine).session(within: .seconds(10)).session.signal(exec, number)
    }

    /// Removes the recording of a program that nobody will ask for again.
    package func discard(_ machine: MachineID, exec: String) async throws {
        try await channels.remove(machine, exec)
    }

    /// The pipe that a machine's serial port reads from. Errors: ``ErrorCode/conflict`` where it does not run,
    /// ``ErrorCode/unsupported`` where its VMM has none.
    package func consoleInput(_ machine: MachineID) async throws -> String {
        try await runningWorker(machine).consoleInput()
    }

    /// Errors: ``ErrorCode/conflict`` if the VM is paused.
    package func checkAwake(_ machine: MachineID) async throws { try await worker(machine)?.checkAwake() }

    /// What a machine has used. Errors: ``ErrorCode/conflict`` where it does not run.
    package func figures(of machine: MachineID) async throws -> MachineFigures {
        try await runningWorker(machine).figures()
    }

    /// What the programs in a machine listen on. Errors: ``ErrorCode/conflict`` where it does not run,
    /// ``ErrorCode/unsupported`` for an agent that is too old.
    package func listeningPorts(of machine: MachineID) async throws -> [ListeningPort] {
        let session = try await runningWorker(machine).session(within: .seconds(30)).session
        guard session.hello.abilities.contains(.figures) else {
            throw CoveyError(
                .unsupported, "the guest agent is too old to list listening ports", remedy: "restart the VM")
        }
        return try await session.listeningPorts()
    }

    /// A VM's worker. The API serves before the agent has listed and adopted its VMs, so this waits for both.
    /// Errors: ``ErrorCode/notFound`` if the store has no such VM.
    func runningWorker(_ machine: MachineID) async throws -> MachineAccess {
        if let known = worker(machine), known.vm.slot.state.hasTriedRecovery { return known }
        let (limit, what) = (Duration.seconds(60), "adopting vm \(machine)")
        let found = try await workersChanged.wait(limit, what, clock: WorkClock()) {
            () async throws -> MachineAccess? in
            if self.worker(machine) == nil { _ = try await self.repositories.machines.get(machine) }
            return self.worker(machine)
        }
        if !found.vm.slot.state.hasTriedRecovery { found.vm.post(Reconcile()) }
        return try await found.vm.slot.changes.wait(limit, what, clock: WorkClock()) { () async -> MachineAccess? in
            found.vm.slot.state.hasTriedRecovery ? found : nil
        }
    }
}

extension ExecRecord {
    /// What a journal says of a program.
    fileprivate init(_ exec: String, _ machine: VirtualMachine, _ journal: Journal) throws {
        let subject = try journal.subject()
        let isMain = exec == mainExecID
        let code = try journal.ending()
        self.init(
            id: exec, arguments: isMain ? machine.spec.program?.arguments ?? [] : subject?.arguments ?? [],
            running: code == nil, exitCode: code,
            startedAt: isMain ? machine.status.startedAt : subject?.startedAt,
            user: isMain ? machine.spec.program?.user : subject?.user,
            terminal: isMain ? machine.spec.program?.terminal ?? false : subject?.terminal ?? false)
    }
}
