package import CoveyModel

extension Machines {
    /// Asks a machine that runs for copies that run on, with an operation, in one transaction. The names of the copies are
    /// chosen here, and none of them is taken then; the machine is as it was checked. The node's binding is rewritten, so
    /// the node's watch wakes up.
    ///
    /// - Parameters:
    ///   - names: How many, and how they are to be called.
    ///   - drivers: The drivers whose machines can be forked.
    ///   - requestID: The caller's request id; a repeat with the same content asks for nothing more, and returns the machine
    ///     as it stands now.
    /// - Throws: ``ErrorCode/notFound``; ``ErrorCode/conflict`` where it does not run, is being forked already, a name is
    ///   taken, or the request id was used for something else; ``ErrorCode/unsupported`` for a machine that cannot be forked;
    ///   ``ErrorCode/invalid`` for names that are too long; ``ErrorCode/exhausted`` where the node has no room for so many
    ///   machines, or a network too few addresses.
    package func fork(
        _ id: MachineID, _ names: ForkNames, drivers: [DriverName], ttl: Duration? = nil, ttlFromStart: Bool = false,
        requestID: String
    ) async throws -> (machine: VirtualMachine, operation: Operation?) {
        try Request.check(requestID)
        let kind = OperationKind.forkMachine
        let parts = [kind.rawValue, id.description, "\(names.count)", names.wished ?? "", ttl?.text]
        let digest = RecordCoding.digest(parts.compactMap(\.self).map { Array($0.utf8) })
        let template = core.ids.next(ForkTemplate.self)
        return try await core.settle("forking vm \(id)") {
            guard let tenant = try await table.owner(id) else { throw CoveyError.notFound("vm", id.description) }
            var (loaded, others) = try await table.load(tenant, id, with: [KeySpace.request(tenant, requestID)])
            if let first = try await table.firstResult(others[0], requestID: requestID, digest: digest) {
                return (first.resource, first.operation)
            }
            try loaded.resource.checkFork(drivers: drivers)
            _ = try loaded.resource.boundNode()
            let source = loaded.record.name
            let taken = try await self.names(tenant, beginningWith: names.stem(of: source))
            let chosen = try names.names(of: source, taken: taken)
            try await checkRoom(for: chosen.count, like: loaded)
            loaded.record.spec.fork = ForkRequest(template: template, names: chosen)
            loaded.record.spec.fork?.ttlMilliseconds = ttl?.wholeMilliseconds
            loaded.record.spec.fork?.ttlFromStart = ttlFromStart
            var draft = Draft()
            try table.change(&loaded, &draft)
            draft.expect(loaded.statusEntry)
            let operation = table.operation(
                kind, on: loaded.record.metadata(.zero), generation: loaded.record.generation, requestID: requestID,
                node: loaded.record.node)
            let request = Request(id: requestID, digest: digest, operation: operation)
            try table.add(request, target: id, tenant: tenant, to: &draft)
            let result = try await core.store.transact(draft.transaction)
            guard result.succeeded else { return nil }
            return (loaded.resource.at(result.revision), operation.at(result.revision))
        }
    }

    /// The names of a tenant's machines that begin with a text.
    private func names(_ tenant: String, beginningWith stem: String) async throws -> Set<String> {
        // A DNS label stands in its key as it is.
        let prefix = KeySpace.name(VirtualMachine.kind, tenant, stem)
        return Set(try await core.store.list(prefix).entries.map { KeySpace.last($0.key) })
    }

    /// Errors: ``ErrorCode/exhausted`` where the node or a network has no room for so many more machines like one.
    private func checkRoom(for count: Int, like source: Loaded<VirtualMachine>) async throws {
        if let node = source.record.node {
            let used = try await core.store.list(KeySpace.uids(node)).entries.count
            guard used + count <= Machines.slotsPerNode else {
                throw CoveyError(
                    .exhausted,
                    "node \(node) has \(used) of at most \(Machines.slotsPerNode) VMs, and cannot take \(count) more",
                    remedy: "request fewer copies, or remove unused VMs")
            }
            let copies = repeatElement(Resources(source.record.spec, isRunning: true), count: count).reduce(.zero, +)
            _ = try await Reservations(core: core).check(copies, on: node)
        }
        let metadata = source.record.metadata(.zero)
        for (index, attachment) in source.record.spec.networks.enumerated() {
            let taking = try await Taking(ResourceTable<Network>(core: core), attachment, index, metadata)
            try await Addresses(core).checkRoom(for: count, taking)
        }
    }
}

extension Addresses {
    /// Errors: ``ErrorCode/exhausted`` where a network has not so many free addresses.
    fileprivate func checkRoom(for count: Int, _ taking: Taking) async throws {
        func places(_ prefix: StoreKey, _ counts: (StoreEntry) throws -> Bool) async throws -> Int {
            try await core.store.list(prefix).entries.count { entry in
                guard case .v4(let address)? = KeySpace.networkAddress(entry.key)?.address,
                    taking.plan.place(of: address) != nil
                else { return false }
                return try counts(entry)
            }
        }
        let used = try await places(KeySpace.addresses(taking.id)) { _ in true }
        let all = taking.plan.machines.count
        let now = core.now()
        let resting = try await places(KeySpace.rests(taking.id)) { entry in
            try !RestRecord.format.decode(entry.value).isOver(now)
        }
        guard used + resting + count > all else { return }
        var error = taking.exhausted(used: used, resting: resting)
        error.message += ", and each of \(count) copies needs one"
        throw error
    }
}
