internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Logging
internal import Synchronization

/// A node's cache of boot templates. It lasts as long as the daemon, so no template outlives an upgrade or a reboot.
final class BootTemplates: Sendable {
    private struct Entry {
        /// Nil if it could not be built.
        var template: BootTemplate?
        var lastUse: Duration
        /// How many builds in a row have timed out.
        var timeouts = 0

        /// A timeout says more about the host's load than about the kernel, so the next try comes soon and gets longer.
        var retryAt: Duration { lastUse + ((1...3).contains(timeouts) ? .seconds(15) : BootTemplates.retry) }
    }

    private struct State {
        var entries: [BootTemplateKey: Entry] = [:]
        /// Those to build, the current one first.
        var wanted: [BootTemplateKey] = []
        var unused: [String] = []
        /// The VMs that found no template, and are still booting.
        var booting: Set<MachineID> = []
    }

    /// How long a build waits, at least and at most, so that the starts that missed have the CPUs to themselves.
    private static let (delay, longestDelay) = (Duration.seconds(3), Duration.seconds(120))
    /// How long an unused template is kept, and how long a failed build is not repeated.
    private static let (lifetime, retry) = (Duration.seconds(86400), Duration.seconds(600))

    private let node: NodeContext
    private let builder: BootTemplateBuilder
    private let state = Mutex(State())
    private let changed = Signal()

    init(_ node: NodeContext, drivers: Drivers, supervisor: any ProcessSupervisor) {
        self.node = node
        builder = BootTemplateBuilder(node: node, drivers: drivers, supervisor: supervisor)
    }

    /// Launches a VMM, with its CPUs stopped, from a template if there is one that works, else to boot its kernel.
    func launch(_ plan: LaunchPlan, of tenant: String, on driver: any VMMDriver) async throws
        -> (vmm: any RunningVMM, template: BootTemplate?)
    {
        guard node.settings.bootTemplates > 0, driver is any BootTemplateVMMDriver,
            let key = try? await node.pool.run({ [node] in
                try BootTemplateKey(plan, of: tenant, driver: driver.name, on: node)
            })
        else { return (try await driver.launch(plan), nil) }
        guard let template = find(key, for: plan.machine) else {
            return (try await driver.launch(plan), nil)
        }
        do { return (try await restore(template, plan, driver), template) } catch let error as CoveyError {
            // After these a VMM may be left, which only the caller can recover from.
            if [.outcomeUnknown, .unavailable, .deadline, .cancelled].contains(error.code) { throw error }
            let vmm = try await driver.launch(plan)
            // The VM boots, so the fault was the template's.
            node.logger.warning("boot template discarded", metadata: ["error": "\(error)"])
            state.withLock { if $0.entries[key]?.template == template { Self.remove(key, &$0) } }
            _ = find(key, for: plan.machine)
            return (vmm, nil)
        }
    }

    /// Notes that a VM has booted or ended, so that no build waits for it.
    func noteBooted(_ machine: MachineID) { state.withLock { _ = $0.booting.remove(machine) } }

    /// Stops using a template whose guest does not respond. It is built again after the usual pause.
    func discard(_ template: BootTemplate) {
        state.withLock { state in
            guard let key = state.entries.first(where: { $0.value.template == template })?.key else { return }
            Self.remove(key, &state)
            state.entries[key] = Entry(template: nil, lastUse: node.clock.uptime())
        }
        changed.notify()
    }

    /// Builds and evicts templates until it is cancelled, and then removes them.
    func run() async throws {
        // Also if the daemon is stopped at once, since the guest of a killed one would keep its guard alive.
        try await Task { try await removeAll() }.value
        guard node.settings.bootTemplates > 0 else { return }
        let changes = changed.subscribe()
        changed.notify()
        await withDiscardingTaskGroup { group in
            // This only wakes the loop, for templates that have expired.
            group.addTask { while (try? await self.node.clock.sleep(Self.retry)) != nil { self.changed.notify() } }
            var built = 0
            for await _ in changes {
                await evict()
                while let key = state.withLock({ $0.wanted.first }), !Task.isCancelled {
                    built += 1
                    await build(key, at: "\(node.layout.bootTemplates)/\(built)")
                    await evict()
                }
            }
        }
        // In a task of its own, awaited here, since this one has been cancelled.
        try await Task { try await node.pool.run { [node] in try removeTree(node.layout.bootTemplates) } }.value
    }

    private func removeAll() async throws {
        guard try await node.pool.run({ [node] in fileExists(node.layout.bootTemplates) }) else { return }
        do { try await builder.removeGuest() } catch let error as CoveyError {
            node.logger.warning("cannot remove the guest of a boot template", metadata: ["error": "\(error)"])
        }
        try await node.pool.run { [node] in try removeTree(node.layout.bootTemplates) }
    }

    /// A miss asks for a build.
    private func find(_ key: BootTemplateKey, for machine: MachineID) -> BootTemplate? {
        state.withLock { state in
            if let entry = state.entries[key], entry.template != nil || node.clock.uptime() < entry.retryAt {
                if entry.template != nil { state.entries[key]?.lastUse = node.clock.uptime() }
                return entry.template
            }
            if !state.wanted.contains(key), state.wanted.count < node.settings.bootTemplates {
                state.wanted.append(key)
            }
            state.booting.insert(machine)
            changed.notify()
            return nil
        }
    }

    private func restore(_ template: BootTemplate, _ plan: LaunchPlan, _ driver: any VMMDriver) async throws
        -> any RunningVMM
    {
        guard (try? await node.pool.run { try FileVersion(template.path) }) == template.file else {
            throw CoveyError(.corrupt, "\(template.path) has been changed or removed")
        }
        var restoring = plan
        restoring.state = SavedState(path: template.path)
        let vmm = try await driver.launch(restoring)
        do {
            guard vmm.handle.vmmVersion == template.vmmVersion, let input = vmm.handle.consoleInput else {
                throw CoveyError(.unsupported, "it was made by version \(template.vmmVersion) of the VMM")
            }
            // The pipe keeps the line until the guest runs, also if this daemon dies first.
            let line = BootTemplateProtocol.line(clock: node.clock.now(), seed: node.makeSeed())
            try await node.pool.run {
                let pipe = try openFile(input, [.writeOnly, .nonBlocking, .noFollow])
                try writeAll(pipe.raw, line)
            }
            return vmm
        } catch {
            await vmm.detach()
            try await driver.destroy(vmm.handle)
            throw CoveyError.wrapping(error)
        }
    }

    private func build(_ key: BootTemplateKey, at path: String) async {
        var template: BootTemplate?
        let earlier = state.withLock { $0.entries[key]?.timeouts ?? 0 }
        var timeouts = 0
        do {
            // Later starts are not waited for, or a steady flow of them would keep the build off.
            let (end, missed) = (node.clock.uptime() + Self.longestDelay, state.withLock { $0.booting })
            repeat {
                try await node.clock.sleep(Self.delay)
            } while node.clock.uptime() < end && state.withLock({ !$0.booting.isDisjoint(with: missed) })
            template = try await builder.build(key, at: path, within: .seconds(60 << min(earlier, 3)))
        } catch {
            guard !Task.isCancelled else { return }
            if (error as? CoveyError)?.code == .deadline { timeouts = earlier + 1 }
            node.logger.warning(
                "cannot build a boot template", metadata: ["tenant": "\(key.tenant)", "error": "\(error)"])
        }
        state.withLock { state in
            state.wanted.removeFirst()
            state.entries[key] = Entry(template: template, lastUse: node.clock.uptime(), timeouts: timeouts)
        }
        if template != nil { node.logger.info("boot template built", metadata: ["tenant": "\(key.tenant)"]) }
    }

    private func evict() async {
        let paths = state.withLock { state in
            let now = node.clock.uptime()
            for (key, entry) in state.entries
            where now - entry.lastUse > (entry.template == nil ? Self.retry : Self.lifetime) {
                Self.remove(key, &state)
            }
            let byAge = state.entries.filter { $0.value.template != nil }.sorted { $0.value.lastUse > $1.value.lastUse }
            for (key, _) in byAge.dropFirst(node.settings.bootTemplates) { Self.remove(key, &state) }
            defer { state.unused = [] }
            return state.unused
        }
        for path in paths {
            do { try await node.pool.run { try removeFile(path) } } catch {
                node.logger.warning("cannot remove a boot template", metadata: ["error": "\(error)"])
            }
        }
    }

    private static func remove(_ key: BootTemplateKey, _ state: inout State) {
        if let path = state.entries.removeValue(forKey: key)?.template?.path { state.unused.append(path) }
    }
}
