package import CoveyModel

/// Services, as users create and change them.
package struct Services: ResourceRepository {
    /// The largest template. A record holds two, and must fit in one transaction.
    private static let templateLimit = ByteCount.kibibytes(400)

    let core: RepositoryCore
    package var table: ResourceTable<ReplicatedService> { ResourceTable(core: core) }

    /// The result of an earlier request with this id; nil if there was none.
    package func result(of requestID: String, _ verb: String, _ name: String, in tenant: Tenant) async throws
        -> ReplicatedService?
    {
        try Request.check(requestID)
        let entry = try await core.store.get(KeySpace.request("\(tenant)", requestID))
        return try await table.firstResult(entry, requestID: requestID, digest: Self.digest(verb, name))?.resource
    }

    /// Errors: ``ErrorCode/conflict`` if a service or a VM has its name.
    package func checkFree(_ name: String, in tenant: Tenant) async throws {
        try ReplicatedService.check(name: name)
        let keys = [ResourceKind.service, .machine].map { KeySpace.name($0, "\(tenant)", name) }
        let holders = try await core.store.get(all: keys).entries
        if holders[0] != nil { throw table.nameTaken(name) }
        guard holders[1] != nil else { return }
        throw CoveyError(
            .conflict, "vm \(name) has the DNS name that the service would get",
            remedy: "choose another name, or use covey vm rename", resource: ResourceReference("vm", name))
    }

    package func create(_ service: ReplicatedService, requestID: String) async throws -> ReplicatedService {
        let metadata = service.metadata
        let tenant = try Tenant(metadata.tenant)
        return try await core.settle("creating service \(metadata.name)") {
            if let first = try await result(of: requestID, "create", metadata.name, in: tenant) { return first }
            try await checkFree(metadata.name, in: tenant)
            var draft = Draft()
            try await admit(service.spec.current.machine, &draft)
            draft.create(KeySpace.name(.service, metadata.tenant, metadata.name), Array("\(metadata.id)".utf8))
            try table.add(service, node: nil, uidSlot: nil, to: &draft)
            let request = Request(id: requestID, digest: Self.digest("create", metadata.name))
            try table.add(request, target: metadata.id, tenant: metadata.tenant, to: &draft)
            let result = try await core.store.transact(draft.transaction)
            return result.succeeded ? service.at(result.revision) : nil
        }
    }

    /// Changes the spec and the labels. `change` may be called several times.
    ///
    /// - Parameter verb: Tells the request from others with the same id.
    @discardableResult
    package func change(
        _ metadata: Metadata<ReplicatedService>, _ verb: String, requestID: String,
        change: (inout ReplicatedService) async throws -> Void
    ) async throws -> ReplicatedService {
        try await core.settle("changing service \(metadata.name)") {
            if let first = try await result(of: requestID, verb, metadata.name, in: Tenant(metadata.tenant)) {
                return first
            }
            var loaded = try await table.load(metadata.id)
            let before = loaded.resource
            var changed = before
            try await change(&changed)
            if changed == before { return before }
            guard !before.spec.deleting else {
                throw CoveyError(.conflict, "service \(metadata.name) is being deleted")
            }
            var draft = Draft()
            if changed.spec.current != before.spec.current {
                // The status has decided which version is kept.
                draft.expect(loaded.statusEntry)
                try await admit(changed.spec.current.machine, &draft)
                try await table.tell([changed.spec.versionChange], loaded, &draft)
            }
            loaded.record.spec = changed.spec
            loaded.record.labels = changed.metadata.labels
            loaded.record.generation += 1
            draft.replace(
                loaded.specEntry, try ReplicatedService.specFormat.encode(loaded.record, over: loaded.specEntry.value))
            let request = Request(id: requestID, digest: Self.digest(verb, metadata.name))
            try table.add(request, target: metadata.id, tenant: metadata.tenant, to: &draft)
            let result = try await core.store.transact(draft.transaction)
            return result.succeeded ? loaded.resource.at(result.revision) : nil
        }
    }

    /// Errors: ``ErrorCode/conflict`` if a service, or its rollback, needs a volume, a network or a kernel.
    package func checkUnused<Kind>(_ resource: Metadata<Kind>, kind: String) async throws {
        let id = resource.id.description
        let users = try await list().items.filter { service in
            let named = service.spec.templates.flatMap(\.volumes).filter { $0.volumeID != nil }.map(\.volume)
            let isItsVolume =
                kind == "volume" && service.metadata.tenant == resource.tenant
                && (service.ownVolumes + named).contains(resource.name)
            return !service.spec.deleting
                && (isItsVolume || service.spec.templates.contains { $0.references.contains(id) })
        }
        guard !users.isEmpty else { return }
        let names = users.filter { $0.metadata.tenant == resource.tenant }.map { "service \($0.metadata.name)" }
        guard !names.isEmpty else { throw CoveyError.usedByOtherTenant(kind, resource.name) }
        throw CoveyError(
            .conflict,
            "\(kind) \(resource.name) is used by the current or the previous version of \(names.joined(separator: ", "))",
            remedy: "change, scale down or remove the service first", resource: ResourceReference(kind, resource.name))
    }

    private func admit(_ template: MachineSpec, _ draft: inout Draft) async throws {
        guard try RecordCoding.encode(template).count <= Self.templateLimit.bytes else {
            throw CoveyError(
                .invalid, "the options and files of a replica exceed \(Self.templateLimit.rounded)",
                remedy: "put large files into the image")
        }
        if let image = template.imageID { try await Images(core).expectKept(image, &draft) }
    }

    private static func digest(_ verb: String, _ name: String) -> String {
        RecordCoding.digest([Array("\(verb) service \(name)".utf8)])
    }
}

extension ReplicatedService: StoredResource {
    package static var kind: ResourceKind { .service }

    package static func happenings(_ spec: ServiceSpec, from old: ServiceStatus, to new: ServiceStatus) -> [Happening] {
        if new.rolledOutVersion != old.rolledOutVersion {
            return [Happening(.ready, "version \(new.rolledOutVersion) is rolled out")]
        }
        guard new.phase == .stalled, old.phase != .stalled else { return [] }
        return [Happening(.unhealthy, new.message ?? "it makes no progress")]
    }
}

extension ServiceSpec {
    fileprivate var versionChange: Happening {
        if let failure { return Happening(.operationFailed, failure) }
        return Happening(.conditionChanged, "rolling out version \(current.number) of \(current.machine.image)")
    }
}

extension MachineSpec {
    fileprivate var references: [String?] {
        networks.map(\.networkID?.description) + [kernelID?.description]
    }
}

extension Repositories { package var services: Services { Services(core: core) } }
