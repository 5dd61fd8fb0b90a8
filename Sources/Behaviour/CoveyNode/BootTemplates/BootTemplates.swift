internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Logging
internal import Synchronization

/// A node's cache of boot templates.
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
        var queued: [BootTemplateKey] = []
        var unused: [String] = []
        /// The VMs that found no template, and are still booting.
        var booting: Set<MachineID> = []
    }

    /// Marks an error as a template's own.
    static let resource = ResourceReference("template", "boot")
    /// How long a build waits, at least and at most, so that the starts that missed have the CPUs to themselves.
    private static let (delay, longestDelay) = (Duration.seconds(3), Duration.seconds(120))
    /// How long a failed build is not repeated.
    private static let retry = Duration.seconds(600)

    private let node: NodeContext
    private let builder: BootTemplateBuilder
    private let restorer: BootTemplateRestorer
    private let state = Mutex(State())
    private let changed = Signal()

    init(_ node: NodeContext, builder: BootTemplateBuilder, restorer: BootTemplateRestorer) {
        (self.node, self.builder, self.restorer) = (node, builder, restorer)
    }

    /// Launches a VMM, with its CPUs stopped, from a template if there is one that works, else to boot its kernel.
    func launch(_ plan: LaunchPlan, of tenant: String, on driver: any VMMDriver) async throws -> LaunchedVMM {
        guard let key = await key(plan, of: tenant, on: driver), let template = find(key, for: plan.machine) else {
            return LaunchedVMM(vmm: try await driver.launch(plan))
        }
        do { return try await restorer.restore(template, plan, on: driver) } catch let thrown where !thrown.stopsWorker
        {
            let error = CoveyError.wrapping(thrown)
            // After these a VMM may be left, which only the caller can recover from.
            if [.outcomeUnknown, .unavailable, .deadline, .cancelled].contains(error.code) { throw error }
            guard plan.shares.isEmpty else {
                // virtiofsd exits with its first VMM, so the whole start is repeated.
                discard(template)
                throw CoveyError(
                    .unavailable, "the boot template could not be restored", resource: Self.resource, cause: error)
            }
            let vmm = try await driver.launch(plan)
            // The VM boots, so the fault was the template's.
            node.logger.warning("boot template discarded", metadata: ["error": "\(error)"])
            state.withLock { if $0.entries[key]?.template == template { Self.remove(key, &$0) } }
            _ = find(key, for: plan.machine)
            return LaunchedVMM(vmm: vmm)
        }
    }

    /// Has a template built ahead of its first use, unless it would evict another.
    func prepare(_ plan: LaunchPlan, of tenant: String, on driver: any VMMDriver) async {
        guard let key = await key(plan, of: tenant, on: driver) else { return }
        state.withLock { state in
            let known = Set(state.entries.keys).union(state.queued)
            if !known.contains(key), known.count < node.settings.bootTemplates { state.queued.append(key) }
        }
        changed.notify()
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

    /// Takes over the templates of the last daemon, and removes a build that it left unfinished.
    func open() async {
        let directory = node.layout.bootTemplates
        do {
            // Also if the daemon is stopped at once, since the guest of a killed one would keep its guard alive.
            try await Task {
                guard try await node.pool.run({ fileExists(directory) }) else { return }
                try await builder.removeGuest()
                let found = try await node.pool.run { try BootTemplate.load(from: directory) }
                state.withLock { $0.entries = found.mapValues { Entry(template: $0, lastUse: node.clock.uptime()) } }
            }.value
        } catch { node.logger.warning("cannot load the boot templates", metadata: ["error": "\(error)"]) }
        await evict()
    }

    /// Builds and evicts templates until it is cancelled.
    func run() async {
        guard node.settings.bootTemplates > 0 else { return }
        let changes = changed.subscribe()
        changed.notify()
        await withDiscardingTaskGroup { group in
            group.addTask { while (try? await self.node.clock.sleep(.seconds(60))) != nil { self.changed.notify() } }
            for await _ in changes {
                await evict()
                while let key = state.withLock({ $0.queued.first }), !Task.isCancelled {
                    await build(key)
                    await evict()
                }
            }
        }
    }

    /// Nil if the VM cannot use a template.
    private func key(_ plan: LaunchPlan, of tenant: String, on driver: any VMMDriver) async -> BootTemplateKey? {
        guard node.settings.bootTemplates > 0, let driver = driver as? any BootTemplateVMMDriver else { return nil }
        return try? await node.pool.run { [node] in try BootTemplateKey(plan, of: tenant, driver: driver, on: node)
        }
    }

    /// A miss asks for a build.
    private func find(_ key: BootTemplateKey, for machine: MachineID) -> BootTemplate? {
        state.withLock { state in
            if let entry = state.entries[key], entry.template != nil || node.clock.uptime() < entry.retryAt {
                if entry.template != nil { state.entries[key]?.lastUse = node.clock.uptime() }
                return entry.template
            }
            if !state.queued.contains(key), state.queued.count < node.settings.bootTemplates {
                state.queued.append(key)
            }
            state.booting.insert(machine)
            changed.notify()
            return nil
        }
    }

    private func build(_ key: BootTemplateKey) async {
        var template: BootTemplate?
        let earlier = state.withLock { $0.entries[key]?.timeouts ?? 0 }
        var timeouts = 0
        do {
            try await node.clock.sleep(Self.delay)
            // Later starts are not waited for, or a steady flow of them would keep the build off.
            let (end, missed) = (node.clock.uptime() + Self.longestDelay, state.withLock { $0.booting })
            while node.clock.uptime() < end, state.withLock({ !$0.booting.isDisjoint(with: missed) }) {
                try await node.clock.sleep(Self.delay)
            }
            template = try await builder.build(key, within: .seconds(60 << min(earlier, 3)))
        } catch {
            guard !Task.isCancelled else { return }
            if (error as? CoveyError)?.code == .deadline { timeouts = earlier + 1 }
            node.logger.warning(
                "cannot build a boot template", metadata: ["tenant": "\(key.tenant)", "error": "\(error)"])
        }
        state.withLock { state in
            state.queued.removeFirst()
            state.entries[key] = Entry(template: template, lastUse: node.clock.uptime(), timeouts: timeouts)
        }
        if template != nil { node.logger.info("boot template built", metadata: ["tenant": "\(key.tenant)"]) }
    }

    private func evict() async {
        let keys = state.withLock { Array($0.entries.keys) }
        let stale = (try? await node.pool.run { [node] in keys.filter { !$0.isCurrent(on: node) } }) ?? []
        let paths = state.withLock { state in
            let now = node.clock.uptime()
            for (key, entry) in state.entries
            where stale.contains(key) || entry.template == nil && now - entry.lastUse > Self.retry {
                Self.remove(key, &state)
            }
            let byAge = state.entries.filter { $0.value.template != nil }.sorted { $0.value.lastUse > $1.value.lastUse }
            for (key, _) in byAge.dropFirst(node.settings.bootTemplates) { Self.remove(key, &state) }
            restorer.trim(keeping: Set(state.entries.values.compactMap { $0.template?.id }))
            defer { state.unused = [] }
            return state.unused
        }
        for path in paths {
            do { try await node.pool.run { try removeTree(path) } } catch {
                node.logger.warning("cannot remove a boot template", metadata: ["error": "\(error)"])
            }
        }
    }

    private static func remove(_ key: BootTemplateKey, _ state: inout State) {
        if let path = state.entries.removeValue(forKey: key)?.template?.directory { state.unused.append(path) }
    }
}
