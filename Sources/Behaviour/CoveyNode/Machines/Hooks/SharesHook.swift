internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Serves host directories to a run, with one process each, and reports the processes that exit.
final class SharesHook: PrestartHook, GuestConfigurationHook, RunObserver, MessageHook, PoststopHook {
    private struct ServerExited: WorkerMessage { let index: Int }

    /// The servers exit with their VMM, so a share counts as lost only if the VMM outlives it by this long.
    private static let lossDelay = Duration.seconds(2)

    private let vm: MachineContext
    private let servers: ShareServers
    /// Indices into the spec's shares.
    private var lost: Set<Int> = []

    init(_ vm: MachineContext, servers: ShareServers) {
        self.vm = vm
        self.servers = servers
    }

    func prestart(_ launch: inout Launch) async throws {
        if !launch.machine.spec.shares.isEmpty {
            let generation = launch.plan.runGeneration
            launch.undo.add { [servers] in try await servers.stop(generation) }
            launch.plan.shares = try await servers.start(launch.machine.spec, generation, in: launch.plan.runFolder)
            launch.stopwatch.lap("shares")
        }
        try vm.faults.reach("start.shares")
    }

    func configure(
        _ configuration: inout GuestConfiguration, of machine: VirtualMachine, abilities: GuestAbilities
    ) throws {
        guard machine.spec.shares.isEmpty || abilities.contains(.shares) else {
            throw CoveyError.agentTooOld(to: "mount shared directories")
        }
        configuration.mounts += machine.spec.shares.map {
            GuestMount(serial: $0.tag, path: $0.path, content: .share, readOnly: $0.readOnly)
        }
    }

    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        guard case .attached = milestone else { return }
        lost = []
        for (index, name) in (run.vmm.handle.helpers ?? []).enumerated() {
            run.spawn { [vm, servers] in
                do {
                    try await servers.waitForExit(name)
                    try await vm.clock.sleep(SharesHook.lossDelay)
                    run.post(ServerExited(index: index))
                } catch {
                    vm.logger.debug("share not watched", metadata: ["process": "\(name)", "error": "\(error)"])
                }
            }
        }
    }

    /// A lost share is only reported, because QEMU cannot connect to a new server.
    func handle(_ message: any WorkerMessage) async throws {
        guard let exited = message as? ServerExited, vm.run?.state.isGoingDown == false else { return }
        lost.insert(exited.index)
        let shares = try await vm.store.load().spec.shares.enumerated().filter { lost.contains($0.offset) }
        let names = shares.map { "\($0.element.hostPath) at \($0.element.path)" }.joined(separator: ", ")
        vm.logger.error("shared directory lost", metadata: ["folders": "\(names)"])
        try await vm.setCondition(
            Condition.shares, .no, reason: "ShareLost",
            "the process serving \(names) has exited: access from the guest blocks until the VM is restarted")
    }

    func poststop(_ handle: MachineHandle) async throws {
        // Without a stored handle (pid 0), it is unknown whether the run had servers.
        if handle.process.pid == 0 || handle.helpers != nil { try await servers.stop(handle.runGeneration) }
        try vm.faults.reach("clean.destroyed")
    }
}

/// The processes that serve a VM's shared directories.
struct ShareServers: Sendable {
    let vm: MachineContext
    let server: any FolderServer
    let supervisor: any ProcessSupervisor

    /// If a server's exit made a launch fail, returns an error with the server's reason; otherwise `error`.
    func explain(_ error: CoveyError, _ shares: [SharePlan]) async throws -> CoveyError {
        guard !shares.isEmpty else { return error }
        let exited = try await supervisor.processes().filter { $0.end != nil }.map(\.name)
        guard let share = shares.first(where: { exited.contains($0.processName) }) else { return error }
        let log = try await vm.pool.run {
            fileExists(share.errorLog) ? try readFile(share.errorLog, limit: 1 << 16) : []
        }
        let reason = String(decoding: log, as: UTF8.self).split(separator: "\n").last.map { ": \($0)" } ?? ""
        return CoveyError(
            .failure, "cannot share directory \(share.folder.hostPath)\(reason)",
            remedy: "virtiofsd needs user and mount namespaces with its own /proc; otherwise use covey cp or "
                + "covey workspace", cause: error)
    }

    fileprivate func start(_ spec: MachineSpec, _ generation: Int64, in directory: String) async throws -> [SharePlan] {
        let plans = spec.shares.enumerated().map { index, share in
            SharePlan(share, index: index, of: vm.id, run: generation, memory: spec.memory, in: directory)
        }
        for plan in plans { try await server.serve(plan) }
        return plans
    }

    fileprivate func stop(_ generation: Int64) async throws {
        let prefix = SharePlan.processes(of: vm.id, run: generation)
        for name in try await supervisor.processes().map(\.name) where name.hasPrefix(prefix) {
            try await supervisor.kill(name)
            _ = try await withDeadline(.seconds(10), "killing \(name)") { try await supervisor.waitForExit(name) }
            try await supervisor.forget(name)
        }
    }

    fileprivate func waitForExit(_ name: String) async throws {
        while true {
            do {
                _ = try await ifFound { try await supervisor.waitForExit(name) }
                return
            } catch let error as CoveyError where error.code == .unavailable {
                // The guard is restarting.
                try await vm.clock.sleep(.seconds(1))
            }
        }
    }
}
