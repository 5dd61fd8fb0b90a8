internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// A tenant's built templates and their tags.
struct TemplateLibrary: Sendable {
    /// By tenant and snapshot. Content is not released while it is being tagged.
    private static let turns = Turns<[String]>()

    let client: CoveyClient

    /// Untagged ones too.
    func all() async throws -> [BuiltTemplate] { try await client.images.list().compactMap(own) }

    func find(_ name: TemplateName) async throws -> BuiltTemplate? {
        try await ifFound { try await client.images.get(name.image) }.flatMap(own)
    }

    func tags(of name: String) async throws -> [BuiltTemplate] {
        try await all().filter { $0.name?.name == name.lowercased() }
    }

    /// Moves tags to a template once `prepare` has succeeded, and releases what has lost its last tag.
    func publish(
        _ template: BuiltTemplate, as names: [TemplateName], build: String, after prepare: () async throws -> Void = {}
    ) async throws {
        let displaced = try await all().filter { $0.name.map(names.contains) == true }
        try await Self.turns.run([client.tenant, template.snapshot]) {
            try await prepare()
            for name in names {
                let record = try await client.images.tag(
                    "\(template.image.metadata.id)", as: ImageName.untagged(CoveyClient.requestID()),
                    labels: [BuiltTemplate.buildLabel: build])
                _ = try await client.images.rename(client.operations.complete(record), to: name.image)
            }
        }
        for old in displaced { try await release(old) }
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
