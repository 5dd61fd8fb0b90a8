internal import CoveyModel
internal import CoveyRepositories

/// Creates the copies of a fork, and waits until they run.
struct ForkCopies: Sendable {
    let vm: MachineContext
    let machines: NodeMachines

    private struct Copy {
        var machine: MachineID
        var operation: OperationID?
        var error: CoveyError?
        var runs = false
        var isStarting: Bool { !runs && error == nil }
    }

    /// The number of copies that start at the same time.
    private static let mostAtOnce = 4
    private static let shortest = Duration.milliseconds(5)
    /// The copy of a stack's member may have to wait for others to be copied and to boot.
    private static let stackLimit = Duration.seconds(7200)

    /// Marks all VMs that start from a template for deletion.
    func delete(from template: TemplateID) async throws {
        for machine in try await machines.list()
        where machine.spec.origin?.template == template && !machine.spec.deleting {
            do {
                try await machines.writer(machine.metadata.id).updateSpec { $0.markDeleted(because: .failedCreation) }
            } catch is MachineRebound {
                // It is the copy that has moved, which must not stop the source's worker.
                continue
            }
        }
    }

    /// Creates the copies that do not exist yet. Errors: the store's; a copy's failure is part of the outcome.
    func create(_ source: VirtualMachine, _ request: ForkRequest) async throws -> ForkOutcome {
        if let copy = request.stackCopy { return try await wait(for: copy, request.template) }
        if request.names.isEmpty { return ForkOutcome(template: request.template) }
        var known: [String: VirtualMachine] = [:]
        for machine in try await machines.list()
        where machine.spec.origin?.template == request.template && !machine.spec.deleting {
            known[machine.metadata.name] = machine
        }
        let mounts = ForkVolumes.mounts(in: try await vm.store.volumes(of: request.template))
        var copies: [Copy] = []
        var errors: [CoveyError] = []
        var wanted = request.names[...]
        var pause = Self.shortest
        while true {
            // Starts are CPU-bound, so more at once would only delay each of them.
            while copies.count(where: \.isStarting) < Self.mostAtOnce, let name = wanted.popFirst() {
                pause = Self.shortest
                if let machine = known[name] {
                    let id = machine.metadata.id
                    let creation = try await vm.store.operations.latest(.createMachine, target: "\(id)")
                    copies.append(Copy(machine: id, operation: creation?.metadata.id))
                    continue
                }
                do {
                    let made = try await vm.store.createCopy(
                        of: source, named: name, for: request, volumes: mounts[name] ?? [])
                    copies.append(Copy(machine: made.machine.metadata.id, operation: made.operation.metadata.id))
                } catch let error as CoveyError where error.code == .conflict || error.code == .exhausted {
                    errors.append(error)
                }
                try vm.faults.reach("fork.created")
            }
            for index in copies.indices where copies[index].isStarting { try await poll(&copies[index]) }
            if wanted.isEmpty, !copies.contains(where: \.isStarting) { break }
            try await vm.clock.sleep(pause)
            pause = min(pause * 2, .milliseconds(20))
        }
        errors += copies.compactMap(\.error)
        return ForkOutcome(
            template: request.template, copies: copies.filter(\.runs).map(\.machine),
            error: errors.first.map { first in
                CoveyError(
                    first.code,
                    errors.count == 1
                        ? "one copy failed to start: \(first.message)"
                        : "\(errors.count) copies failed to start; first error: \(first.message)", remedy: first.remedy)
            })
    }

    /// Waits until a stack's copy has taken what it needs of the template. If the stack's fork ends first, its copy is
    /// deleted.
    private func wait(for id: MachineID, _ template: TemplateID) async throws -> ForkOutcome {
        let deadline = vm.clock.uptime() + Self.stackLimit
        var pause = Self.shortest
        while vm.clock.uptime() < deadline, let copy = try await ifFound({ try await machines.get(id) }),
            !copy.spec.deleting
        {
            if !copy.beginsAsCopy { return ForkOutcome(template: template, copies: [id]) }
            try await vm.clock.sleep(pause)
            pause = min(pause * 2, .milliseconds(100))
        }
        return ForkOutcome(template: template, error: JointCaptures.failure)
    }

    /// Each copy has its own deadline: that of its creation.
    private func poll(_ copy: inout Copy) async throws {
        let machine: VirtualMachine
        do {
            machine = try await machines.get(copy.machine)
        } catch let error as CoveyError where error.code == .notFound {
            copy.error = try await reason(copy) ?? CoveyError(.conflict, "it was deleted")
            return
        }
        if machine.spec.deleting || machine.status.phase == .failed {
            copy.error =
                try await reason(copy) ?? machine.status.lastError ?? CoveyError(.conflict, "it was deleted")
        } else if let operation = copy.operation {
            switch try await vm.store.operations.get(operation).status.state {
            case .succeeded: copy.runs = true
            case .failed, .cancelled:
                copy.error = try await reason(copy) ?? CoveyError(.cancelled, "the operation was cancelled")
            case .pending, .running: break
            }
        } else if !machine.beginsAsCopy && !machine.status.needsIdentity {
            copy.runs = true
        } else if machine.status.phase == .stopped {
            copy.error = CoveyError(
                .conflict, "vm \(machine.metadata.name) stopped before it received its own identity")
        }
    }

    private func reason(_ copy: Copy) async throws -> CoveyError? {
        guard let operation = copy.operation else { return nil }
        return try await ifFound { try await vm.store.operations.get(operation) }?.status.error
    }
}
