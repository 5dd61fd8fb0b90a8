package import CoveyModel

/// A VM that is created as soon as the VM of the same name is gone.
package struct Successor: Codable, Hashable, Sendable {
    static let format = RecordFormat<Successor>("successor")

    let predecessor: MachineID
    let tenant: String
    let name: String
    let labels: [String: String]
    let spec: MachineSpec
    /// Nil queues it for the placement controller.
    let node: NodeID?
    let ttlMilliseconds: Int64?
    let requestID: String

    package init(
        of old: VirtualMachine, labels: [String: String], spec: MachineSpec, node: NodeID?, ttl: Duration?,
        requestID: String
    ) {
        predecessor = old.metadata.id
        tenant = old.metadata.tenant
        name = old.metadata.name
        self.labels = labels
        self.spec = spec
        self.node = node
        ttlMilliseconds = ttl?.wholeMilliseconds
        self.requestID = requestID
    }

    var key: StoreKey { KeySpace.successor(tenant, name) }
}

/// Replaces VMs. A successor is stored with its predecessor's deletion, so any daemon can finish the replacement.
package struct Successors: Sendable {
    let core: RepositoryCore

    private var machines: Machines { Machines(core) }

    /// Stores a successor, and returns the operation that deletes its predecessor.
    package func begin(_ successor: Successor, expected: Revision) async throws -> Operation? {
        try Request.check(successor.requestID)
        let value = try Successor.format.encode(successor)
        return try await machines.update(
            successor.predecessor, expected: expected, requestID: nil, kind: .deleteMachine, parameters: "",
            dryRun: false, also: { $0.put(successor.key, value) }
        ) { old in
            old.spec.markDeleted(because: .replaced)
            old.spec.wanted = .stopped
        }.operation
    }

    /// Creates a successor whose predecessor is gone, or returns what another daemon has created of it.
    ///
    /// If it cannot be created, it is dropped with an event. Errors: that reason, or the store's.
    package func create(_ successor: Successor) async throws -> (machine: VirtualMachine, operation: Operation) {
        do {
            // Unlike a creation, a start that fails leaves the VM with the options that no stack file has.
            return try await machines.create(
                Tenant(successor.tenant), name: successor.name, labels: successor.labels, spec: successor.spec,
                node: successor.node, ttl: successor.ttlMilliseconds.map { .milliseconds($0) },
                requestID: successor.requestID,
                kind: successor.spec.wanted == .stopped ? .createMachine : .startMachine,
                trace: nil, isSuccessor: true
            ) { _, draft in
                guard let entry = try await entry(of: successor) else {
                    throw CoveyError(.conflict, "the replacement was cancelled; covey events shows why")
                }
                draft.expect(entry)
                draft.delete(entry.key)
            }
        } catch let error as CoveyError where error.isFinal {
            try await drop(successor, because: error)
            throw CoveyError(
                error.code, "the old VM is deleted, but the new one cannot be created: \(error.message)",
                remedy: "apply the file again, or bring the old VM back: see covey trash ls")
        }
    }

    /// What an earlier request with this id has created under a name.
    package func result(of requestID: String, _ tenant: Tenant, _ name: String) async throws
        -> (machine: VirtualMachine, operation: Operation)?
    {
        let table = machines.table
        guard let entry = try await core.store.get(KeySpace.request("\(tenant)", requestID)) else { return nil }
        let digest = try table.read(entry) { try RequestRecord.format.decode($0) }.digest
        guard let first = try await table.firstResult(entry, requestID: requestID, digest: digest),
            let operation = first.operation, first.resource.metadata.name == name,
            [.createMachine, .startMachine].contains(operation.spec.kind)
        else {
            throw CoveyError(
                .conflict, "request id \(requestID) was used for another request", remedy: "use a new request id")
        }
        return (first.resource, operation)
    }

    /// The names of a stack's VMs that are being replaced. Such a VM is no member of the stack meanwhile.
    package func names(in stack: StackRecord) async throws -> Set<String> {
        let entries = try await core.store.list(KeySpace.successors(stack.metadata.tenant)).entries
        let successors = try entries.map { entry in try machines.table.read(entry) { try Successor.format.decode($0) } }
        let declared = stack.spec.declaration.workloads
        return Set(
            successors.filter { $0.labels.stackName == stack.metadata.name || declared[$0.name] != nil }.map(\.name))
    }

    /// Creates the successors whose predecessors are gone, for as long as it is not cancelled. Errors: the store's.
    package func finishAll(clock: StoreClock) async throws {
        while true {
            let (entries, revision) = try await core.store.list(KeySpace.successors)
            for entry in entries { try await finish(entry) }
            // A predecessor's removal changes no key here. Polling is enough, since this only stands in for a lost caller.
            let wait = Duration.seconds(entries.isEmpty ? 300 : 2)
            try await core.store.changed(
                KeySpace.successors, after: revision, until: clock.elapsed() + wait, clock: clock)
        }
    }

    /// Makes the creation of another VM yield to a successor of its name.
    func reserveName(of machine: Metadata<VirtualMachine>, isRetry: Bool, _ draft: inout Draft) async throws {
        let key = KeySpace.successor(machine.tenant, machine.name)
        if isRetry, let entry = try await core.store.get(key) { try await finish(entry) }
        draft.compares.append(.absent(key))
    }

    private func finish(_ entry: StoreEntry) async throws {
        // A newer release may have written it.
        guard let successor = try? Successor.format.decode(entry.value),
            try await machines.table.owner(successor.predecessor) == nil
        else { return }
        do { _ = try await create(successor) } catch let error as CoveyError where error.code != .unavailable {
            // Either it is dropped and an event has the reason, or it is tried again.
        }
    }

    private func entry(of successor: Successor) async throws -> StoreEntry? {
        guard let entry = try await core.store.get(successor.key) else { return nil }
        let stored = try machines.table.read(entry) { try Successor.format.decode($0) }
        return stored.predecessor == successor.predecessor ? entry : nil
    }

    private func drop(_ successor: Successor, because error: CoveyError) async throws {
        try await core.settle("dropping the successor of vm \(successor.name)") { () async throws -> Void? in
            guard let entry = try await entry(of: successor) else { return () }
            var draft = Draft()
            draft.expect(entry)
            draft.delete(entry.key)
            try await Events(core: core).add(
                Happening(.startFailed, "its successor cannot be created: \(error.message)"),
                about: ResourceReference("vm", successor.name), "\(successor.predecessor)", tenant: successor.tenant,
                &draft)
            return try await core.store.transact(draft.transaction).succeeded ? () : nil
        }
    }
}

extension CoveyError {
    /// Whether another attempt would fail alike.
    fileprivate var isFinal: Bool { !retryable && [.conflict, .notFound, .exhausted, .invalid].contains(code) }
}

extension Repositories { package var successors: Successors { Successors(core: core) } }
