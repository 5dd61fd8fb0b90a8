internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// A tenant's built templates and their tags.
struct TemplateLibrary: Sendable {
    /// By tenant and snapshot. Content is not released while it is being tagged.
    private static let turns = Turns<[String]>()

    /// Of each template. Their ids keep working, for a client that has pinned one and for a rollback.
    private static let mostSuperseded: Int = 5

    let client: CoveyClient

    /// Untagged ones too.
    func all() async throws -> [BuiltTemplate] { try await client.images.list().compactMap(own) }

    /// By a tag, or by a build's id.
    func find(_ name: TemplateName) async throws -> BuiltTemplate? {
        let image: Image? = try await ifFound { try await client.images.get(name.image) }
        if let tagged = image.flatMap(own) { return tagged }
        guard name.tag != TemplateName.defaultTag else { return nil }
        return try await tags(of: name.name).first { $0.buildID.lowercased() == name.tag }
    }

    /// Those of superseded builds too.
    func tags(of name: String) async throws -> [BuiltTemplate] {
        let local: String = TemplateName.local(name, in: client.tenant).lowercased()
        return try await all().filter { $0.name?.name == local }
    }

    /// Moves tags to a template once `prepare` has succeeded, and releases what is no longer kept.
    func publish(
        _ template: BuiltTemplate, as names: [TemplateName], build: String, after prepare: () async throws -> Void = {}
    ) async throws {
        let displaced: [BuiltTemplate] = try await Self.turns.run([client.tenant, template.snapshot]) {
            try await prepare()
            let holders: [BuiltTemplate] = try await all().filter { $0.name.map(names.contains) == true }
            for old in holders where old.buildID != build { try await keep(old) }
            for name in names { try await tag(template, as: name, build: build) }
            return holders
        }
        for old in displaced { try await release(old) }
        guard !displaced.isEmpty, let name = names.first else { return }
        let superseded: [BuiltTemplate] = try await tags(of: name.name).filter(\.isSuperseded)
        let oldestFirst: [BuiltTemplate] = superseded.sorted { $0.image.metadata.id < $1.image.metadata.id }
        // Another build may be removing the same ones.
        try await unlessInUse { try await remove(Array(oldestFirst.dropLast(Self.mostSuperseded))) }
    }

    /// Tags a build with its id, before it loses a tag.
    private func keep(_ old: BuiltTemplate) async throws {
        guard let name = try? old.name?.tagged([old.buildID]).first else { return }
        try await unlessInUse {
            let present: Image? = try await ifFound { try await client.images.get(name.image) }
            if present == nil { try await tag(old, as: name, build: old.buildID) }
        }
    }

    private func tag(_ template: BuiltTemplate, as name: TemplateName, build: String) async throws {
        let record = try await client.images.tag(
            "\(template.image.metadata.id)", as: ImageName.untagged(CoveyClient.requestID()),
            labels: [BuiltTemplate.buildLabel: build])
        _ = try await client.images.rename(client.operations.complete(record), to: name.image)
    }

    func remove(_ templates: [BuiltTemplate]) async throws {
        for template in templates { _ = try await client.images.rename(template.image, to: nil) }
        for template in templates { try await release(template) }
    }

    /// Deletes the snapshot and records of content without a tag.
    private func release(_ template: BuiltTemplate) async throws {
        try await Self.turns.run([client.tenant, template.snapshot]) {
            let records = try await all().filter { $0.snapshot == template.snapshot }
            let isTagged = records.contains { $0.name != nil }
            if !isTagged, template.settings.hasSnapshot {
                try await unlessInUse {
                    _ = try await client.operations.complete(
                        client.snapshots.delete(template.snapshot, .keepIfPossible))
                }
            }
            // The oldest is the one that builds import and find again.
            let metadata = records.map(\.image.metadata).sorted { $0.id < $1.id }.dropFirst(isTagged ? 1 : 0)
            for record in metadata where ImageName.isUntagged(record.name) {
                try await unlessInUse { _ = try await client.operations.complete(client.images.delete("\(record.id)")) }
            }
        }
    }

    private func unlessInUse(_ delete: () async throws -> Void) async throws {
        do { try await delete() } catch let error as CoveyError where [.conflict, .notFound].contains(error.code) {}
    }

    private func own(_ image: Image) -> BuiltTemplate? {
        image.metadata.tenant == client.tenant ? BuiltTemplate(image) : nil
    }
}
