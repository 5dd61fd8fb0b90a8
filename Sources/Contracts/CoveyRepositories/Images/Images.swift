package import CoveyModel

/// Images. As ``Machines``, without nodes.
package struct Images: ResourceRepository {
    let core: RepositoryCore
    package var table: ResourceTable<Image> { ResourceTable(core: core) }

    init(_ core: RepositoryCore) { self.core = core }

    /// Asks for an image, with its operation, in one transaction.
    /// Errors: ``ErrorCode/conflict`` for a name that is taken, a request id that was used for something else, or
    /// where the image that it is made of is being deleted.
    package func create(
        _ tenant: Tenant, name: String, labels: [String: String] = [:], spec: ImageSpec, node: NodeID,
        requestID: String, kind: OperationKind = .buildImage
    ) async throws -> (image: Image, operation: Operation) {
        try Names.checkImage(name)
        let metadata = Metadata(
            id: core.ids.next(Image.self), name: name, tenant: tenant.description, labels: labels,
            createdAt: core.now())
        let digest = try core.digest(kind, name, labels, spec)
        do {
            let made = try await table.create(
                Image(metadata: metadata, spec: spec, status: ImageStatus(node: node)), node: node, bound: false,
                requestID: requestID, kind: kind, digest: digest
            ) { draft, _ in
                if let needed = spec.neededImage { try await expectKept(needed, &draft) }
                return nil
            }
            return (made.resource, made.operation)
        } catch let error as CoveyError where spec.neededImage != nil {
            guard let first = try await table.earlier(error, tenant, requestID: requestID, digest: digest) else {
                throw error
            }
            return first
        }
    }

    /// Lets a transaction fail where an image is on its way out, or goes there meanwhile.
    ///
    /// Errors: ``ErrorCode/notFound``, ``ErrorCode/conflict`` where it is being deleted.
    func expectKept(_ id: ImageID, _ draft: inout Draft) async throws {
        let loaded = try await table.load(id)
        guard loaded.status.state != .deleting else {
            throw CoveyError(
                .conflict, "image \(loaded.record.name) is being deleted",
                resource: ResourceReference("image", loaded.record.name))
        }
        draft.expect(loaded.statusEntry)
    }

    /// Gives a ready image a name; nil makes it untagged. The images that had the name become untagged. Idempotent.
    package func rename(_ id: ImageID, to wanted: String?) async throws -> Image {
        let name = wanted ?? ImageName.untagged("\(id)")
        try Names.checkImage(name)
        return try await core.settle("renaming image \(id)") {
            let loaded = try await table.load(id)
            if loaded.record.name == name {
                return try await table.updateStatus(id) { [now = core.now()] in $0.namedAt = now }
            }
            var (draft, renamed) = (Draft(), [(loaded, name)])
            func key(_ name: String) -> StoreKey { KeySpace.name(Image.kind, loaded.record.tenant, name) }
            for case let spelling? in [name, ImageName.synonym(of: name)] {
                guard let entry = try await core.store.get(key(spelling)), let other = ImageID(entry.text) else {
                    draft.compares.append(.absent(key(spelling)))
                    continue
                }
                draft.expect(entry)
                if other != id { renamed.append((try await table.load(other), ImageName.untagged("\(other)"))) }
            }
            for (var image, new) in renamed {
                try await checkRenamable(image.resource)
                draft.expect(image.statusEntry)
                if image.record.name != name { draft.delete(key(image.record.name)) }
                draft.put(key(new), Array("\(image.record.id)".utf8))
                image.record.name = new
                image.record.generation += 1
                draft.replace(image.specEntry, try Image.specFormat.encode(image.record, over: image.specEntry.value))
            }
            return try await core.store.transact(draft.transaction).succeeded ? table.load(id).resource : nil
        }
    }

    private func checkRenamable(_ image: Image) async throws {
        let name = image.metadata.name
        guard image.status.state == .ready else {
            throw CoveyError(
                .conflict, "image \(name) is \(image.status.state.rawValue)",
                remedy: "wait for it: covey image inspect \(name)")
        }
        guard try await core.store.get(KeySpace.shared(image.metadata.id)) == nil else {
            throw CoveyError(
                .conflict, "other tenants use the shared image \(name) by that name",
                remedy: "end that first: covey image share --off \(name)")
        }
    }

    /// Takes back that an image is to be deleted; idempotent.
    package func keep(_ id: ImageID) async throws {
        _ = try await table.updateStatus(id) { status in
            guard status.state == .deleting else { return }
            // One that was never made is made now.
            status.state = status.digest == nil ? .pending : .ready
        }
    }

    /// Changes what was seen. `change` has to be idempotent and may be called several times.
    @discardableResult
    package func updateStatus(
        _ id: ImageID, change: @Sendable (inout ImageStatus) throws -> Void
    ) async throws -> Image {
        try await table.updateStatus(id, change: change)
    }

    /// Says that a node made an image whose record does not say who did; idempotent, and nothing where another was said.
    @discardableResult
    package func claim(_ id: ImageID, for node: NodeID) async throws -> Image {
        try await table.updateStatus(id) { status in
            if status.node == nil { status.node = node }
        }
    }

    /// Marks an image as to be deleted (``ArtifactState/deleting``), with its operation, in one transaction.
    ///
    /// - Parameter node: Who removes it where its record does not say who made it.
    package func requestRemoval(
        _ id: ImageID, node: NodeID, requestID: String
    ) async throws -> (image: Image, operation: Operation) {
        let made = try await table.request(.deleteImage, on: id, node: { $0.node ?? node }, requestID: requestID) {
            $0.state = .deleting
        }
        return (made.resource, made.operation)
    }

    /// Removes all keys of an image in one transaction; idempotent.
    package func remove(_ id: ImageID) async throws {
        try await table.remove(id)
    }
}

extension Repositories { package var images: Images { Images(core) } }
