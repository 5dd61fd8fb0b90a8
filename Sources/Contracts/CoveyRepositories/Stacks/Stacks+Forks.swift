package import CoveyModel

/// The record of a stack's copy while it is being made.
extension Stacks {
    /// How long an unfinished copy outlives the daemon that makes it.
    package static let forkLease = Duration.seconds(30)

    /// Errors: ``ErrorCode/conflict`` if anything belongs to a stack of this name, since a failed fork would remove it.
    package func checkUnused(_ name: String, in tenant: Tenant) async throws {
        let record = try await record(tenant, name)
        try record?.requireSettled()
        let belongings = try await belongings(of: name, in: tenant)
        guard belongings.isEmpty, record?.spec.backups == nil, record?.spec.restore == nil else {
            throw CoveyError(
                .conflict, "stack \(name) already exists, or has left volumes or networks",
                remedy: "choose another name, or remove it: covey stack rm \(name) --volumes",
                resource: ResourceReference("stack", name))
        }
    }

    /// Takes the name of a copy, which is removed unless ``renewFork(of:)`` or ``finishFork(of:_:)`` follow in time.
    package func beginFork(_ fork: StackFork, as name: String, in tenant: Tenant) async throws -> StackRecord {
        try await change(
            tenant, name,
            also: { record, _ in
                // An attempt whose outcome was unknown.
                if record.spec.fork?.requestID == fork.requestID, record.spec.removal == nil { return }
                try await checkUnused(name, in: tenant)
                try record.requireSettled()
                record.spec.declaration = StackDeclaration()
                record.spec.fork = fork
                record.spec.fork?.deadline = core.now().advanced(by: Self.forkLease)
            })
    }

    /// Errors: ``ErrorCode/conflict`` if the copy is being removed, or is gone.
    package func renewFork(of copy: StackRecord) async throws {
        try await changeFork(of: copy) { $0.fork?.deadline = core.now().advanced(by: Self.forkLease) }
    }

    /// Stores that the copy is whole. Errors: as ``renewFork(of:)``.
    package func finishFork(of copy: StackRecord, _ complete: (inout StackSpec) -> Void) async throws {
        try await changeFork(of: copy) { spec in
            spec.fork?.deadline = nil
            complete(&spec)
        }
    }

    /// Gives a node its share of a fork, as an operation with this id.
    package func requestShare(_ share: StackForkShare, of copy: StackRecord, id: OperationID, on node: NodeID)
        async throws -> Operation
    {
        var operation = table.operation(
            .forkStack, on: copy.metadata, generation: copy.metadata.generation, requestID: "share-\(id)", node: node)
        operation.metadata = Metadata(id: id, name: "\(id)", tenant: copy.metadata.tenant, createdAt: core.now())
        operation.spec.stackFork = share
        try await add(operation, on: node)
        return operation
    }

    private func changeFork(of copy: StackRecord, _ body: (inout StackSpec) -> Void) async throws {
        let name = copy.metadata.name
        try await change(Tenant(copy.metadata.tenant), name) { record in
            guard record.spec.fork?.requestID == copy.spec.fork?.requestID, record.spec.removal == nil else {
                throw CoveyError(.conflict, "stack \(name) was removed while it was being forked")
            }
            body(&record.spec)
        }
    }
}
