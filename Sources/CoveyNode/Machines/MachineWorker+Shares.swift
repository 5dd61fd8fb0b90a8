internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// The host's folders that a machine sees. Each is served by a process beside the VMM, which ends with it.
extension MachineWorker {
    /// How long a process that was killed may take to be gone.
    private static let endLimit = Duration.seconds(10)
    /// A VMM that ends takes those who serve it along: its end is waited for before a folder counts as lost.
    private static let lossPatience = Duration.seconds(2)

    /// Has the folders of a run served that has begun. What a failure leaves, ``endShares(_:)`` takes away.
    func serveShares(_ machine: VirtualMachine, _ generation: Int64, in runFolder: String) async throws -> [SharePlan] {
        var plans: [SharePlan] = []
        for (index, folder) in machine.spec.shares.enumerated() {
            let plan = SharePlan(
                folder, index: index, of: id, run: generation, memory: machine.spec.memory, in: runFolder)
            try await host.folders.serve(plan)
            plans.append(plan)
        }
        return plans
    }

    /// Launches a VMM. One that failed because a process that serves it ended says why that did.
    func launch(_ plan: LaunchPlan, _ driver: any VMMDriver) async throws -> any RunningVMM {
        do {
            return try await driver.launch(plan)
        } catch let error as CoveyError where !plan.shares.isEmpty {
            let ended = try await host.supervisor.processes().filter { $0.end != nil }.map(\.name)
            for share in plan.shares where ended.contains(share.processName) {
                let log = try await host.pool.run {
                    fileExists(share.errorLog) ? try readFile(share.errorLog, limit: 1 << 16) : []
                }
                let said = String(decoding: log, as: UTF8.self).split(separator: "\n").last.map { ": \($0)" } ?? ""
                throw CoveyError(
                    .failure, "the folder \(share.folder.hostPath) cannot be served\(said)",
                    remedy:
                        "virtiofsd needs user and mount namespaces with a /proc of its own; other ways are covey cp "
                        + "and covey workspace", cause: error)
            }
            throw error
        }
    }

    /// Ends whatever serves a run's folders, and has it forgotten. Idempotent.
    func endShares(_ generation: Int64) async throws {
        let prefix = SharePlan.processes(of: id, run: generation)
        let supervisor = host.supervisor
        for process in try await supervisor.processes() where process.name.hasPrefix(prefix) {
            let name = process.name
            try await supervisor.kill(name)
            _ = try await withDeadline(MachineWorker.endLimit, "ending \(name)") {
                try await supervisor.waitForExit(name)
            }
            try await supervisor.forget(name)
        }
    }

    /// Listens for the end of each process that serves a folder of a run.
    func watchShares(_ handle: MachineHandle) -> [Task<Void, Never>] {
        let (supervisor, clock, mailbox, logger) = (host.supervisor, host.clock, mailbox, logger)
        let generation = handle.runGeneration
        return (handle.helpers ?? []).enumerated().map { index, name in
            Task {
                do {
                    while true {
                        do {
                            _ = try await supervisor.waitForExit(name)
                            break
                        } catch let error as CoveyError where error.code == .notFound {
                            break
                        } catch let error as CoveyError where error.code == .unavailable {
                            // The guard is away for a moment.
                            try await clock.sleep(.seconds(1))
                        }
                    }
                    try await clock.sleep(MachineWorker.lossPatience)
                    mailbox.post(.shareLost(generation, index))
                } catch {
                    logger.debug("share not watched", metadata: ["process": "\(name)", "error": "\(error)"])
                }
            }
        }
    }

    /// A folder is not served any more while its machine goes on; QEMU cannot be given another server.
    func shareLost(_ index: Int) async throws {
        guard let active = run, !active.isGoingDown else { return }
        run?.lostShares.insert(index)
        let machine = try await host.repositories.machines.get(id)
        let lost = machine.spec.shares.enumerated().filter { run?.lostShares.contains($0.offset) ?? false }
        let names = lost.map { "\($0.element.hostPath) at \($0.element.path)" }.joined(separator: ", ")
        logger.error("shared folder lost", metadata: ["folders": "\(names)"])
        try await host.repositories.machines.updateStatus(id) { [now = host.clock.now()] status in
            status.conditions.set(
                Condition(
                    type: Condition.shares, state: .no, reason: "ShareLost",
                    message: "the process that served \(names) has ended: what uses it in the machine waits until the "
                        + "machine is restarted", since: now))
        }
    }

    /// The folders as the guest is to mount them. Errors: ``ErrorCode/unsupported`` for an agent that cannot.
    func shareMounts(_ machine: VirtualMachine, _ abilities: GuestAbilities) throws -> [GuestMount] {
        guard machine.spec.shares.isEmpty || abilities.contains(.shares) else {
            throw CoveyError(
                .unsupported, "the guest agent is too old to mount shared folders", remedy: "restart the machine")
        }
        return machine.spec.shares.map { folder in
            GuestMount(serial: folder.tag, path: folder.path, content: .share, readOnly: folder.readOnly)
        }
    }
}
