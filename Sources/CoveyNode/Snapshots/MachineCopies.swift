internal import CoveyImages
internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// What makes copies of a machine, and what became of them once it has ended.
struct MakingCopies {
    var template: TemplateID
    var task: Task<Void, Never>
    var outcome: ForkOutcome?
}

/// Makes the copies that a fork asks for, and waits until they run.
struct MachineCopies: Sendable {
    let host: MachineHost
    let logger: Logger

    private struct Copy {
        var machine: MachineID
        var operation: OperationID?
        var error: CoveyError?
        var runs = false
        var isStarting: Bool { !runs && error == nil }
    }

    /// So many copies begin at the same time.
    private static let mostAtOnce = 4
    private static let shortest = Duration.milliseconds(5)

    /// Makes copies of a machine that has gone on from its template; those that are there already are not made again.
    /// Returns what became of them. Errors: the store's.
    func make(_ source: VirtualMachine, _ request: ForkRequest) async throws -> ForkOutcome {
        if request.isSnapshot { try await host.secure(request.template, of: source) }
        if request.names.isEmpty { return ForkOutcome(template: request.template) }
        var known: [String: VirtualMachine] = [:]
        for machine in try await host.repositories.machines.list(node: host.node).items
        where machine.spec.origin?.template == request.template && !machine.spec.deleting {
            known[machine.metadata.name] = machine
        }
        var copies: [Copy] = []
        var errors: [CoveyError] = []
        var wanted = request.names[...]
        var pause = Self.shortest
        while true {
            // More at once would begin later, each of them: what a start needs most is a processor.
            while copies.count(where: \.isStarting) < Self.mostAtOnce, let name = wanted.popFirst() {
                pause = Self.shortest
                if let machine = known[name] {
                    let id = machine.metadata.id
                    let creation = try await host.repositories.operations.latest(.createMachine, target: "\(id)")
                    copies.append(Copy(machine: id, operation: creation?.metadata.id))
                    continue
                }
                do {
                    let made = try await host.repositories.machines.create(
                        try Tenant(source.metadata.tenant), name: name, labels: source.metadata.copiedLabels,
                        spec: MachineSpec.fork(of: source, request), node: host.node,
                        requestID: "fork-\(request.template)-\(name)")
                    copies.append(Copy(machine: made.machine.metadata.id, operation: made.operation.metadata.id))
                } catch let error as CoveyError where error.code == .conflict || error.code == .exhausted {
                    errors.append(error)
                }
                try host.faults.reach("fork.created")
            }
            for index in copies.indices where copies[index].isStarting { try await look(at: &copies[index]) }
            if wanted.isEmpty, !copies.contains(where: \.isStarting) { break }
            try await host.clock.sleep(pause)
            pause = min(pause * 2, .milliseconds(20))
        }
        errors += copies.compactMap(\.error)
        return ForkOutcome(
            template: request.template, copies: copies.filter(\.runs).map(\.machine),
            error: errors.first.map { first in
                CoveyError(
                    first.code,
                    errors.count == 1
                        ? "one copy does not run: \(first.message)"
                        : "\(errors.count) copies do not run; the first: \(first.message)", remedy: first.remedy)
            })
    }

    /// Each copy has its own deadline: that of its creation.
    private func look(at copy: inout Copy) async throws {
        let machine: VirtualMachine
        do {
            machine = try await host.repositories.machines.get(copy.machine)
        } catch let error as CoveyError where error.code == .notFound {
            copy.error = try await reason(copy) ?? CoveyError(.conflict, "it was deleted")
            return
        }
        if machine.spec.deleting || machine.status.phase == .failed {
            copy.error =
                try await reason(copy) ?? machine.status.lastError ?? CoveyError(.conflict, "it was deleted")
        } else if let operation = copy.operation {
            switch try await host.repositories.operations.get(operation).status.state {
            case .succeeded: copy.runs = true
            case .failed, .cancelled:
                copy.error = try await reason(copy) ?? CoveyError(.cancelled, "it was taken back")
            case .pending, .running: break
            }
        } else if !machine.beginsAsCopy && !machine.status.needsIdentity {
            copy.runs = true
        } else if machine.status.phase == .stopped {
            copy.error = CoveyError(.conflict, "vm \(machine.metadata.name) ended before it knew who it is")
        }
    }

    private func reason(_ copy: Copy) async throws -> CoveyError? {
        guard let operation = copy.operation else { return nil }
        do {
            return try await host.repositories.operations.get(operation).status.error
        } catch let error as CoveyError where error.code == .notFound {
            return nil
        }
    }
}

extension MachineHost {
    /// The part of a machine's memory that room is wanted for in each copy: what it changes is not known before.
    private static let ownPart: Int64 = 8
    /// With other disks and interfaces, so many descriptors are left for layers.
    private static let mostLayers = 28
    /// What a VMM takes beside the memory of its guest.
    private static let vmmMemory = ByteCount.mebibytes(48)

    /// What a template's devices are kept in.
    func kept(_ template: TemplateID) -> KeptMemory {
        KeptMemory(folder: layout.template(template), isDurable: false)
    }

    /// The memory of a template. Errors: ``ErrorCode/notFound``.
    func memory(of template: TemplateID) async throws -> SharedDescriptor {
        if let memory = try await memories.memory(of: template) { return memory }
        throw CoveyError(.notFound, "the memory that was to be gone on with is gone: the host has booted since")
    }

    /// Errors: ``ErrorCode/exhausted`` where the host has no room for so many copies.
    func checkRoom(for request: ForkRequest, of machine: VirtualMachine) async throws {
        let each = Self.vmmMemory.bytes + machine.spec.memory.bytes / Self.ownPart
        let left = try await pool.run { [memoryLeft] in try memoryLeft() }
        guard let left, left.bytes / each < request.names.count else { return }
        throw CoveyError(
            .exhausted,
            "the host has room for \(left.bytes / each) copies of vm \(machine.metadata.name), and "
                + "\(request.names.count) are wanted: \(left.rounded) of memory left, "
                + "\(ByteCount(each).rounded) for each",
            remedy: "stop other machines, or ask for fewer copies")
    }

    /// Makes what a machine's disk holds a layer, which the machine and the disk at `path` stand on; idempotent as long as
    /// the same run goes on.
    func layerDisk(of machine: VirtualMachine, for template: TemplateID, with path: String) async throws {
        guard let base = machine.spec.imageID, let disks = disks as? any LayeringDiskStore else { return }
        let image = try await images.image(base)
        let disk = layout.disk(machine.metadata.id)
        let layer = layout.layer(template, run: machine.status.runGeneration)
        try await layerTurns.run(0) {
            if try await !disks.layers(at: disk).contains(layer) {
                _ = try await disks.putLayer(at: disk, as: layer, over: image)
            }
            try await disks.share(disk, with: path, over: image)
        }
    }

    /// Errors: ``ErrorCode/exhausted`` where a machine's disk stands on so many layers that no VMM could open one more: each
    /// is a descriptor, and of these a process is begun with ``GuardProtocol/mostDescriptors`` at most.
    func checkDepth(_ machine: VirtualMachine) async throws {
        guard let disks = disks as? any LayeringDiskStore else { return }
        let depth = try await disks.depth(at: layout.disk(machine.metadata.id))
        guard depth + machine.spec.networks.count + machine.spec.volumes.count >= Self.mostLayers else { return }
        // One that runs since nobody counted them is merged from now on, too.
        try await repositories.machines.updateStatus(machine.metadata.id) { $0.diskLayers = depth }
        let name = machine.metadata.name
        throw CoveyError(
            .exhausted, "the disk of vm \(name) stands on \(depth) layers of forks and snapshots, and can have no more",
            remedy: "they are merged where the file system has room: try again later, or stop it and make an image of "
                + "its disk: covey image promote \(name) NAME",
            resource: ResourceReference("vm", name))
    }

    /// Lets go of a template: whoever began with it goes on. Idempotent.
    func drop(_ template: TemplateID) async throws {
        try await memories.drop(template)
        let kept = kept(template)
        try await pool.run { try kept.remove() }
        try await disks.remove(at: layout.templateDisk(template))
    }

    /// Wants all copies that begin with a template to be deleted.
    func removeCopies(of template: TemplateID) async throws {
        for machine in try await repositories.machines.list(node: node).items
        where machine.spec.origin?.template == template && !machine.spec.deleting {
            _ = try await repositories.machines.updateSpec(machine.metadata.id) { $0.deleting = true }
        }
    }

    /// Removes templates that no fork needs, as one that its daemon did not live to end leaves them.
    func sweepTemplates(_ machines: [VirtualMachine]) async throws {
        var needed: Set<TemplateID> = []
        for machine in machines {
            needed.formUnion([machine.status.forking, machine.status.suspended?.template].compactMap { $0 })
        }
        let layout = layout
        let lying = try await pool.run { try listFolder(layout.templates) }.compactMap { name in
            TemplateID(String(name.prefix { $0 != "." }))
        }
        for template in Set(lying + (try await memories.templates())).subtracting(needed).sorted()
        where !exports.isTaken(template) {
            try await drop(template)
        }
        try await collectLayers()
    }

    /// Removes layers that no disk stands on; none where nobody knows what a disk stands on.
    func collectLayers() async throws {
        guard let disks = disks as? any LayeringDiskStore else { return }
        let layout = layout
        try await layerTurns.run(0) { [pool, logger] in
            let (lying, machines, templates, snapshots) = try await pool.run {
                (
                    Set(try listFolder(layout.layers).map { String($0.prefix { $0 != "." }) }),
                    try listFolder(layout.machines), try listFolder(layout.templates), try listFolder(layout.snapshots)
                )
            }
            guard !lying.isEmpty else { return }
            var paths = machines.compactMap { MachineID($0) }.map { layout.disk($0) }
            paths += Set(templates.compactMap { TemplateID(String($0.prefix { $0 != "." })) }).map {
                layout.templateDisk($0)
            }
            paths += Set(snapshots.compactMap { TemplateID(String($0.prefix { $0 != "." })) }).map {
                layout.snapshotDisk($0)
            }
            var used: Set<String> = []
            do {
                for path in paths { used.formUnion(try await disks.layers(at: path)) }
            } catch is CancellationError {
                throw CancellationError()
            } catch {
                logger.error("layers of root disks are kept", metadata: ["error": "\(error)"])
                return
            }
            for name in lying.sorted() where !used.contains("\(layout.layers)/\(name)") {
                try await disks.dropLayer("\(layout.layers)/\(name)")
            }
        }
    }
}
