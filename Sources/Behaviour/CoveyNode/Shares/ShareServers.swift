internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// The processes that serve VMs' shared directories.
struct ShareServers: Sendable {
    let node: NodeContext
    let kernels: SharedKernels
    let server: any FolderServer
    let supervisor: any ProcessSupervisor

    /// If a server's exit made a launch fail, returns an error with the server's reason; otherwise `error`.
    func explain(_ error: CoveyError, _ shares: [SharePlan]) async throws -> CoveyError {
        guard !shares.isEmpty else { return error }
        let exited = try await supervisor.processes().filter { $0.end != nil }.map(\.name)
        guard let share = shares.first(where: { exited.contains($0.processName) }) else { return error }
        let log = try await node.pool.run {
            fileExists(share.errorLog) ? try readFile(share.errorLog, limit: 1 << 16) : []
        }
        let reason = String(decoding: log, as: UTF8.self).split(separator: "\n").last.map { ": \($0)" } ?? ""
        return CoveyError(
            .failure, "cannot share directory \(share.folder.hostPath)\(reason)",
            remedy: "virtiofsd needs user and mount namespaces with its own /proc; otherwise use covey cp or "
                + "covey workspace", cause: error)
    }

    /// Plans a run's shares. A database whose shares are all small read-only files gets copies, so that it can be forked.
    func layout(of machine: VirtualMachine, run generation: Int64, seat: KernelSeat) async throws -> ShareLayout {
        let shares = machine.spec.shares
        let mayCopy =
            generation != CopyGuest.generation && !machine.spec.writableVolumes.isEmpty && seat.writablePaths.isEmpty
            && shares.allSatisfy(\.mayBeCopied)
        var sources: [ShareSource?] = []
        for share in shares {
            sources.append(await server.inspect(share, reading: mayCopy ? GuestShareCopy.limit : nil))
        }
        if zip(shares, sources).allSatisfy({ $0.isNull || $1?.content != nil }) { return ShareLayout(copying: shares) }
        var present: [ShareLayout.Server] = []
        // A server keeps the directory that it was started with, also if the host has replaced that.
        for other in try await seat.kernel?.servers() ?? []
        where await server.inspect(other.folder, reading: nil)?.identity == other.identity { present.append(other) }
        return ShareLayout(
            machine, run: generation, sources: sources, present: seat.kernel == nil ? nil : present,
            writable: seat.writablePaths)
    }

    /// Starts a layout's servers, and adds them to the plan.
    func start(_ layout: ShareLayout, for plan: inout LaunchPlan, seat: KernelSeat) async throws {
        let memory = seat.kernel?.record.memory ?? plan.memory
        plan.shares = layout.servers.map {
            SharePlan(
                $0.folder, index: $0.index, of: plan.machine, run: plan.runGeneration, memory: memory,
                in: plan.runFolder)
        }
        for share in plan.shares { try await server.serve(share) }
    }

    /// Has the members that read what a newcomer writes reach it through the newcomer's servers, for common locks.
    /// A member that does not respond keeps its mounts.
    func remountReaders(in kernel: SharedKernel, for layout: ShareLayout) async {
        for member in kernel.record.members where !member.isFrozen {
            await remount(member, in: kernel, through: layout.servers)
        }
    }

    /// The same for a member that was paused while others joined.
    func catchUp(_ member: KernelRecord.Member, in kernel: SharedKernel) async {
        let missed = kernel.record.devices.filter { !$0.users.isEmpty && !$0.users.contains(member.name) }
        await remount(member, in: kernel, through: missed.compactMap(\.server))
    }

    private func remount(_ member: KernelRecord.Member, in kernel: SharedKernel, through servers: [ShareLayout.Server])
        async
    {
        let present = kernel.record.devices.compactMap(\.server)
        for server in servers where !server.folder.readOnly {
            do { try await remount(member, in: kernel, through: server, among: present) } catch {
                kernel.warn("a reader keeps its own locks", error)
                kernels.run(of: member.machine)?.post(
                    ReaderLocksHook.Separate(reason: CoveyError.wrapping(error).message))
            }
        }
    }

    private func remount(
        _ member: KernelRecord.Member, in kernel: SharedKernel, through server: ShareLayout.Server,
        among present: [ShareLayout.Server]
    ) async throws {
        guard let session = kernels.run(of: member.machine)?.servingSession, session.hello.abilities.contains(.room),
            let layout = try await RunMounts.read(member.machine, member.generation, on: node)?.shares,
            let spec = try await RunRecord.read(of: member.machine, on: node)?.spec
        else { return }
        let mounts = layout.remounts(through: server, among: present, spec).guestMounts
        if !mounts.isEmpty { try await kernel.addUser(member, to: server) }
        var problem: CoveyError?
        for mount in mounts {
            do { try await session.perform(.mountDisk(mount), within: .seconds(30)) } catch let error as CoveyError
                where error.code == .conflict
            {
                problem = error
            }
        }
        if let problem { throw problem }
    }

    /// Ends a run's servers, except those that other members of its kernel use.
    func stop(_ id: MachineID, _ generation: Int64) async throws {
        let prefix = SharePlan.processes(of: id, run: generation)
        for name in try await supervisor.processes().map(\.name)
        where name.hasPrefix(prefix) && !kernels.holds(process: name) {
            try await supervisor.remove(name)
        }
    }

    func waitForExit(_ name: String) async throws {
        while true {
            do {
                _ = try await ifFound { try await supervisor.waitForExit(name) }
                return
            } catch let error as CoveyError where error.code == .unavailable {
                // The guard is restarting.
                try await node.clock.sleep(.seconds(1))
            }
        }
    }
}

extension ProcessSupervisor {
    /// Kills a process and unregisters it. Idempotent.
    func remove(_ name: String) async throws {
        try await kill(name)
        _ = try await ifFound {
            try await withWorkDeadline(.seconds(10), "killing \(name)") { try await self.waitForExit(name) }
        }
        try await forget(name)
    }
}
