package import CoveyModel

extension Machines {
    /// Changes what is wanted, raises the generation, rewrites the node's binding (so the node's watch wakes up), and
    /// stores an operation where `kind` is given, all in one transaction. A change that changes nothing, without
    /// `kind`, writes nothing.
    ///
    /// - Parameters:
    ///   - expected: The spec's revision that the caller has seen; nil takes any.
    ///   - requestID: The caller's request id; nil makes one where `kind` is given.
    ///   - kind: The operation to store; nil stores none.
    ///   - parameters: What tells this request from others of its kind on the machine, for recognising a repeat.
    ///   - change: May be called several times; what it throws is thrown.
    /// - Throws: ``ErrorCode/notFound``; ``ErrorCode/conflict`` for another revision than `expected`, for a request id
    ///   that was used for something else, or after too many losses against others.
    package func updateSpec(
        _ id: MachineID, expected: Revision? = nil, requestID: String? = nil, kind: OperationKind? = nil,
        parameters: String = "", change: @Sendable (inout MachineSpec) throws -> Void
    ) async throws -> (machine: VirtualMachine, operation: Operation?) {
        let changed = try await update(
            id, expected: expected, requestID: requestID, kind: kind, parameters: parameters, dryRun: false
        ) { try change(&$0.spec) }
        return (changed.machine, changed.operation)
    }

    /// Changes spec and labels as a user wishes, with all that follows for volumes, addresses and ports, as
    /// ``updateSpec(_:expected:requestID:kind:parameters:change:)`` does.
    ///
    /// - Parameters:
    ///   - dryRun: Whether everything is checked and nothing is written.
    ///   - change: Is given the machine as it stands; of what it changes, spec and labels count.
    /// - Returns: The machine before and after; the same twice for a repeat of a request that was carried out.
    /// - Throws: ``ErrorCode/conflict`` for a VM that would still wait in a pool, since its claimant would get the change.
    package func change(
        _ id: MachineID, expected: Revision? = nil, requestID: String, parameters: String, dryRun: Bool = false,
        change: @Sendable (inout VirtualMachine) throws -> Void
    ) async throws -> (before: VirtualMachine, after: VirtualMachine) {
        let changed = try await update(
            id, expected: expected, requestID: dryRun ? nil : requestID, kind: nil, parameters: parameters,
            dryRun: dryRun
        ) { machine in
            let before: VirtualMachine = machine
            try change(&machine)
            machine.leavePoolWhereTaken()
            guard machine.spec.pool != nil, machine != before else { return }
            let name: String = before.metadata.name
            throw CoveyError(
                .conflict, "vm \(name) waits in a pool, so whoever claims it would get this change",
                remedy:
                    "claim a VM, and change that one: covey run --pool \(before.metadata.labels[Pool.label] ?? "POOL")",
                resource: ResourceReference("vm", name))
        }
        return (changed.before, changed.machine)
    }

    struct Changed: Sendable {
        var before: VirtualMachine
        var machine: VirtualMachine
        var operation: Operation?
    }

    /// - Parameter also: Adds more to the transaction.
    func update(
        _ id: MachineID, expected: Revision?, requestID: String?, kind: OperationKind?, parameters: String,
        dryRun: Bool, also: @Sendable (inout Draft) -> Void = { _ in },
        change: @Sendable (inout VirtualMachine) throws -> Void
    ) async throws -> Changed {
        var repeatable: Request?
        if let requestID = requestID ?? kind.map({ _ in core.ids.next(Operation.self).description }) {
            try Request.check(requestID)
            let digest = RecordCoding.digest(
                [kind?.rawValue ?? "", id.description, parameters].map { Array($0.utf8) })
            repeatable = Request(id: requestID, digest: digest)
        }
        var written: [UInt8]?
        return try await core.settle("changing vm \(id)") { () async throws -> Changed? in
            guard let tenant = try await table.owner(id) else { throw CoveyError.notFound("vm", id.description) }
            var (loaded, others) = try await table.load(
                tenant, id, with: repeatable.map { [KeySpace.request(tenant, $0.id)] } ?? [])
            if let repeatable,
                let first = try await table.firstResult(
                    others[0], requestID: repeatable.id, digest: repeatable.digest)
            {
                return Changed(before: first.resource, machine: first.resource, operation: first.operation)
            }
            // An attempt whose outcome was unknown.
            if loaded.specEntry.value == written { return Changed(before: loaded.resource, machine: loaded.resource) }
            if let expected, loaded.specEntry.modRevision != expected {
                throw CoveyError(
                    .conflict,
                    "vm \(loaded.record.name) is at revision \(loaded.specEntry.modRevision), but the change "
                        + "expects revision \(expected)",
                    remedy: "review the VM (covey vm inspect \(loaded.record.name)), then repeat the change",
                    resource: ResourceReference("vm", loaded.record.name))
            }
            let before = loaded.resource
            var wanted = before
            try change(&wanted)
            if wanted.spec.volumes != before.spec.volumes { try wanted.spec.checkAvailability() }
            wanted.leavePoolWhereTaken()
            loaded.record.spec = wanted.spec
            loaded.record.labels = wanted.metadata.labels
            let isSame = wanted.spec == before.spec && wanted.metadata.labels == before.metadata.labels
            if kind == nil && isSame { return Changed(before: before, machine: before) }
            loaded.record.generation += 1
            var draft = Draft()
            try await Volumes(core).change(before.spec.volumes, &loaded, &draft)
            try await Volumes(core).passProtection(from: before, &loaded, &draft)
            try await changeNetworks(from: before.spec, &loaded, &draft)
            if dryRun { return Changed(before: before, machine: loaded.resource) }
            // Whoever removes a VM while it is being replaced wants no successor either.
            if kind == .deleteMachine, before.spec.deleting {
                draft.delete(KeySpace.successor(tenant, loaded.record.name))
            }
            also(&draft)
            let value = try VirtualMachine.specFormat.encode(loaded.record, over: loaded.specEntry.value)
            draft.replace(loaded.specEntry, value)
            try table.wake(loaded, &draft)
            var operation: Operation?
            if var request = repeatable {
                operation = kind.map {
                    table.operation(
                        $0, on: loaded.record.metadata(.zero), generation: loaded.record.generation,
                        requestID: request.id, node: loaded.record.node)
                }
                request.operation = operation
                try table.add(request, target: id, tenant: tenant, to: &draft)
            }
            if repeatable == nil { written = value }
            let result = try await core.store.transact(draft.transaction)
            guard result.succeeded else { return nil }
            return Changed(
                before: before, machine: loaded.resource.at(result.revision), operation: operation?.at(result.revision))
        }
    }

    /// Adds what follows from a changed spec for addresses and ports.
    /// Errors: ``ErrorCode/conflict`` for other networks of a machine that is up.
    private func changeNetworks(
        from old: MachineSpec, _ loaded: inout Loaded<VirtualMachine>, _ draft: inout Draft
    ) async throws {
        let spec = loaded.record.spec
        let isClaimChanged = spec.clusterPorts != old.clusterPorts || spec.service?.departure != old.service?.departure
        guard spec.networks != old.networks || spec.ports != old.ports || isClaimChanged else { return }
        if spec.networks != old.networks {
            guard loaded.status.allowsNetworkChange(of: old) else {
                throw CoveyError(
                    .conflict,
                    "vm \(loaded.record.name) is \(loaded.status.phase.rawValue); its networks can be changed "
                        + "only while it is stopped",
                    remedy: "stop it first: covey vm stop \(loaded.record.name)",
                    resource: ResourceReference("vm", loaded.record.name))
            }
            // A start that begins meanwhile has changed it.
            draft.expect(loaded.statusEntry)
            try await Addresses(core).change(
                old.networks, to: &loaded.record.spec.networks, of: loaded.record.metadata(.zero), &draft)
        }
        if let node = loaded.record.node {
            try await PortClaims(core).change(
                old.ports, to: spec.ports, of: loaded.record.id, in: loaded.record.tenant, on: node, &draft)
        }
        try await ClusterPortClaims(core: core).change(old.clusterPorts, for: loaded.resource, &draft)
        var status = loaded.status
        status.show(loaded.record.spec)
        guard status != loaded.status else { return }
        draft.replace(
            loaded.statusEntry, try VirtualMachine.statusFormat.encode(status, over: loaded.statusEntry.value))
        loaded.status = status
    }
}
