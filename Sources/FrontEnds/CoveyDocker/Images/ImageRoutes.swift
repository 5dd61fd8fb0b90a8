internal import CoveyClient
internal import CoveyModel
internal import Glibc
internal import HTTPTypes

/// Lists, names and deletes images.
enum ImageRoutes {
    static let all = [
        Route("GET /images/json", list), Route("GET /images/*/json") { try await $0.reply($0.image().details) },
        Route("GET /images/*/history", history),
        Route("POST /images/*/tag", tag), Route("DELETE /images/*", delete), Route("POST /images/prune", prune),
    ]

    private static func list(_ call: Call) async throws {
        let filters = try call.filters("reference", "dangling", "label", "until")
        let dangling = try filters.flag("dangling")
        let found = try await call.images().compactMap { image -> JSONValue? in
            let tags = image.tags.filter { tag in
                filters.allows("reference") { pattern in
                    fnmatch(pattern, tag, FNM_PATHNAME) == 0 || fnmatch("\(pattern):*", tag, FNM_PATHNAME) == 0
                }
            }
            guard !tags.isEmpty || !filters.has("reference"), dangling != !image.isDangling,
                filters.allows(labels: image.labels, created: image.created)
            else { return nil }
            return image.summary.with(["RepoTags": tags])
        }
        try await call.reply(found)
    }

    private static func history(_ call: Call) async throws {
        let image = try await call.image()
        var layers = image.record.status.origin?.layers ?? []
        let steps = (image.record.status.origin?.history ?? []).reversed().enumerated().map { index, step in
            JSONValue.fields([
                "Id": index == 0 ? image.id : "<missing>", "Tags": index == 0 ? image.tags : nil,
                "CreatedBy": step.createdBy ?? "", "Comment": step.comment ?? "",
                "Created": step.created.flatMap { Timestamp($0) }?.seconds ?? 0,
                "Size": step.isEmpty ? 0 : layers.popLast()?.size.bytes ?? 0,
            ])
        }
        try await call.reply(steps)
    }

    private static func tag(_ call: Call) async throws {
        guard let name = try call.reference(call["repo"]), name.digest == nil else {
            throw CoveyError(.invalid, "repo must be a repository, without a digest")
        }
        try await call.client.images.assign(name.familiar, to: call.image().record)
        try await call.done(.created)
    }

    private static func delete(_ call: Call) async throws {
        let image = try await call.image()
        let named = image.records.filter { $0.reference != nil }
        guard !image.isByID || named.count < 2 || call.flag("force") else {
            throw CoveyError(
                .conflict,
                "conflict: unable to delete \(call.name) (must be forced) - image is referenced in multiple repositories"
            )
        }
        let isWhole = image.isByID || named.count < 2
        var (report, isKept) = ([[String: String]](), !isWhole)
        // The names go last, so that a refusal leaves them.
        for record in isWhole ? image.records.filter({ $0.reference == nil }) + named : [image.record] {
            do { try await call.complete(call.client.images.delete("\(record.metadata.id)")) } catch let error
                as CoveyError
                where error.code == .conflict && !named.isEmpty && (!isWhole || call.flag("force"))
            {
                // A VM needs the content, but not the name.
                try await call.client.images.rename(record, to: nil)
                isKept = true
            }
            if let name = record.reference { report.append(["Untagged": name.familiar]) }
        }
        try await call.reply(report + (isKept ? [] : [["Deleted": image.id]]))
    }

    private static func prune(_ call: Call) async throws {
        let filters = try call.filters("dangling", "label", "label!", "until")
        let takesNamed = try filters.flag("dangling") == false
        let used = Set(try await call.client.machines.list().compactMap(\.spec.imageID))
        var (report, freed) = ([[String: String]](), Int64(0))
        for image in try await call.images() where filters.allows(labels: image.labels, created: image.created) {
            // An image without layers was made with Covey's own verbs, and cannot be pulled or built again.
            guard image.isDangling || takesNamed && image.record.status.origin != nil,
                !image.records.contains(where: { used.contains($0.metadata.id) || $0.status.shared })
            else { continue }
            // A snapshot, a service or a task may need one of its names.
            let isDeleted: Bool = try await pruning {
                for record in image.records {
                    try await call.complete(call.client.images.delete("\(record.metadata.id)"))
                    if let name = record.reference, name.digest == nil { report.append(["Untagged": name.familiar]) }
                }
            }
            guard isDeleted else { continue }
            report.append(["Deleted": image.id])
            freed += image.size
        }
        try await call.reply(fields: ["ImagesDeleted": report, "SpaceReclaimed": freed])
    }
}
