internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Serves host directories to a run, passes their changes on, and reports the servers that exit.
final class SharesHook: PrestartHook, GuestConfigurationHook, RunObserver, MessageHook, PoststopHook {
    private struct ServerExited: WorkerMessage { let mount: SharedFolder }
    private struct WatchFailed: WorkerMessage { let reason: String }

    /// The servers exit with their VMM, so a share counts as lost only if the VMM outlives it by this long.
    private static let lossDelay = Duration.seconds(2)

    private let vm: MachineContext
    private let servers: ShareServers
    private var lost: [SharedFolder] = []

    init(_ vm: MachineContext, servers: ShareServers) {
        self.vm = vm
        self.servers = servers
    }

    func prestart(_ launch: inout Launch) async throws {
        let generation = launch.plan.runGeneration
        if !launch.machine.spec.shares.isEmpty {
            launch.undo.add { [servers, id = vm.id] in try await servers.stop(id, generation) }
            // Only a VM whose shares are copies can have been saved.
            launch.shares =
                launch.restored == nil
                ? try await servers.layout(of: launch.machine, run: generation, seat: launch.seat)
                : ShareLayout(copying: launch.machine.spec.shares)
            try await servers.start(launch.shares, for: &launch.plan, seat: launch.seat)
            launch.stopwatch.lap("shares")
        }
        let mounts = RunMounts(launch.seat, shares: launch.shares)
        if mounts != RunMounts() { try await mounts.write(vm.id, generation, on: vm.node) }
        try vm.faults.reach("start.shares")
    }

    func configure(
        _ configuration: inout GuestConfiguration, of machine: VirtualMachine, abilities: GuestAbilities
    ) async throws {
        guard !machine.spec.shares.isEmpty, let run = vm.run, let session = run.session else { return }
        guard abilities.contains(.shares) else {
            throw CoveyError.agentTooOld(to: "mount shared directories")
        }
        let layout = try await Self.layout(of: run, vm)
        for mount in layout.mounts where mount.kind == .copy {
            try await ShareUpdates(mount: mount, server: servers.server, clock: vm.clock).sendCopy(to: session)
        }
        configuration.mounts += layout.guestMounts
    }

    /// A run of an older release has one server for each share.
    private static func layout(of run: ActiveRun, _ vm: MachineContext) async throws -> ShareLayout {
        if let mounts = try await RunMounts.read(vm.id, run.generation, on: vm.node) { return mounts.shares }
        guard run.vmm.handle.helpers != nil else { return ShareLayout() }
        let machine = try await vm.node.overOutages { try await vm.store.load() }
        return ShareLayout(machine, run: run.generation, sources: machine.spec.shares.map { _ in nil })
    }

    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        guard case .attached = milestone else { return }
        lost = []
        run.spawn { [vm, servers] in
            do {
                let mounts = try await SharesHook.layout(of: run, vm).mounts
                let own = Set(mounts.compactMap(\.process))
                await withDiscardingTaskGroup { group in
                    for mount in mounts {
                        group.addTask { await SharesHook.awaitLoss(of: mount, run, servers) }
                        group.addTask { await SharesHook.passChanges(of: mount, except: own, run, servers) }
                    }
                }
            } catch { vm.logger.debug("shares not watched", metadata: ["error": "\(error)"]) }
        }
    }

    private static func awaitLoss(of mount: ShareLayout.Mount, _ run: ActiveRun, _ servers: ShareServers) async {
        guard let name = mount.process else { return }
        do {
            try await servers.waitForExit(name)
            try await servers.node.clock.sleep(lossDelay)
            run.post(ServerExited(mount: mount.folder))
        } catch {
            servers.node.logger.debug("share not watched", metadata: ["process": "\(name)", "error": "\(error)"])
        }
    }

    private static func passChanges(
        of mount: ShareLayout.Mount, except own: Set<String>, _ run: ActiveRun, _ servers: ShareServers
    ) async {
        do {
            try await ShareUpdates(mount: mount, server: servers.server, clock: servers.node.clock).run(
                for: run, except: own)
        } catch {
            if !Task.isCancelled { run.post(WatchFailed(reason: CoveyError.wrapping(error).message)) }
        }
    }

    /// A lost share is only reported, because QEMU cannot connect to a new server.
    func handle(_ message: any WorkerMessage) async throws {
        if let failed = message as? WatchFailed {
            let text = "the guest is not told of the host's changes: \(failed.reason)"
            try await vm.setCondition(.shareEvents, .no, reason: "NotWatched", text)
        }
        guard let exited = message as? ServerExited, vm.run?.state.isGoingDown == false else { return }
        lost.append(exited.mount)
        let names = lost.sorted { $0.tag < $1.tag }.map { "\($0.hostPath) at \($0.path)" }.joined(separator: ", ")
        vm.logger.error("shared directory lost", metadata: ["folders": "\(names)"])
        try await vm.setCondition(
            .shares, .no, reason: "ShareLost",
            "the process serving \(names) has exited: access from the guest blocks until the VM is restarted")
    }

    func poststop(_ handle: MachineHandle) async throws {
        // Without a stored handle (pid 0), it is unknown whether the run had servers.
        if handle.process.pid == 0 || handle.helpers != nil { try await servers.stop(vm.id, handle.runGeneration) }
        try vm.faults.reach("clean.destroyed")
    }
}
