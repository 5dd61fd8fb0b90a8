internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Synchronization

/// A VMM whose CPUs are stopped.
struct LaunchedVMM {
    let vmm: any RunningVMM
    /// Nil unless it was restored from a boot template.
    var bootTemplate: BootTemplate?
    /// The template that it maps. Other VMs can share that for as long as a run holds it.
    var shared: (id: TemplateID, memory: SharedDescriptor)?
}

/// Launches VMMs from boot templates.
final class BootTemplateRestorer: Sendable {
    /// A larger VM copies the template: it would save little, and could return no freed pages.
    static let largestSharing = ByteCount.gibibytes(1)
    /// How long a template stays in memory after its last start.
    private static let linger = Duration.seconds(300)

    private let node: NodeContext
    private let memories: SharedMemories
    private let memoryLeft: @Sendable () throws -> ByteCount?
    private let recent = Mutex<[TemplateID: (memory: SharedDescriptor, until: Duration)]>([:])

    init(_ node: NodeContext, memories: SharedMemories, memoryLeft: @escaping @Sendable () throws -> ByteCount?) {
        (self.node, self.memories, self.memoryLeft) = (node, memories, memoryLeft)
    }

    /// Frees the memory of templates that are idle or gone, unless a VM maps it.
    func trim(keeping ids: Set<TemplateID>) {
        recent.withLock { $0 = $0.filter { ids.contains($0.key) && $0.value.until > node.clock.uptime() } }
    }

    func restore(_ template: BootTemplate, _ plan: LaunchPlan, on driver: any VMMDriver) async throws -> LaunchedVMM {
        let saved = template.saved
        guard (try? await node.pool.run { try FileVersion(saved.state) }) == template.file else {
            throw CoveyError(.corrupt, "\(saved.state) has been changed or removed")
        }
        let memory = try await sharedMemory(of: template, for: plan)
        var restoring = plan
        restoring.state = SavedState(path: memory == nil ? saved.state : saved.devices, template: memory)
        restoring.state?.replacesDisks = true
        restoring.disks.removeAll { $0.slot != nil }
        restoring.shareSlots = plan.shares.count
        let vmm = try await driver.launch(restoring)
        do {
            guard vmm.handle.vmmVersion == template.vmmVersion, let input = vmm.handle.consoleInput else {
                throw CoveyError(.unsupported, "it was made by version \(template.vmmVersion) of the VMM")
            }
            for disk in plan.disks {
                guard let slot = disk.slot, let vmm = vmm as? any PluggingVMM else { continue }
                try await vmm.plug(disk, into: slot, limit: plan.diskLimit)
            }
            var resume = BootTemplateProtocol.Resume(
                clock: node.clock.now(), seed: node.makeSeed(),
                pluggedDevices: plan.disks.count - restoring.disks.count + plan.shares.count,
                sharesMemory: memory != nil)
            if template.key.keepsDevices { resume.disks = plan.disks.map(\.serial) }
            // The pipe keeps the line until the guest runs, also if this daemon dies first.
            try await node.pool.run { [resume] in
                let pipe = try openFile(input, [.writeOnly, .nonBlocking, .noFollow])
                try writeAll(pipe.raw, resume.line)
            }
            return LaunchedVMM(vmm: vmm, bootTemplate: template, shared: memory.map { (template.id, $0) })
        } catch {
            await vmm.detach()
            try await driver.destroy(vmm.handle)
            throw CoveyError.wrapping(error)
        }
    }

    /// Nil if the VM is to copy the template.
    private func sharedMemory(of template: BootTemplate, for plan: LaunchPlan) async throws -> SharedDescriptor? {
        let left = try await node.pool.run { [memoryLeft] in try memoryLeft() }
        // virtiofsd has to map the memory too.
        guard plan.shares.isEmpty, !plan.expectsMembers, plan.ownMemory <= Self.largestSharing,
            left.map({ $0 >= plan.ownMemory.costWithTemplate }) ?? true
        else {
            return nil
        }
        let size = ByteCount(plan.memory.bytes + plan.memoryPadding.bytes)
        let memory = try await memories.load(
            template.id, template.saved, size: size, room: plan.room, driver: template.key.driver)
        recent.withLock { $0[template.id] = memory.map { ($0, node.clock.uptime() + Self.linger) } }
        return memory
    }
}
