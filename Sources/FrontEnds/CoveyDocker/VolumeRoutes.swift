internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import Crypto
internal import HTTPTypes

/// Volumes.
enum VolumeRoutes {
    static let all = [
        Route("GET /volumes", list), Route("GET /volumes/*") { try await $0.reply($0.volume($0.name).json) },
        Route("POST /volumes/create", create),
        Route("DELETE /volumes/*", delete), Route("POST /volumes/prune", prune),
    ]

    static func check(driver: Fields, name: String, options: String) throws {
        try driver.refuse(
            options, because: "use a bind mount for a host directory, or covey volume resize for another size")
        if let other = try driver.text(name), other != "local" {
            throw CoveyError(.notFound, "there is no volume driver \(other)", remedy: "use local")
        }
    }

    private static func list(_ call: Call) async throws {
        let filters = try call.filters("name", "label", "driver", "dangling")
        let dangling = try filters.flag("dangling")
        let used =
            dangling == nil
            ? [] : Set(try await call.client.machines.list().flatMap(\.spec.declaredVolumes).map(\.volumeID))
        let found = try await call.volumes().filter { volume in
            try filters.allows(name: volume.metadata.name)
                && filters.allows(labels: volume.metadata.clientLabels, created: volume.metadata.createdAt)
                && filters.allows("driver", "local") && dangling != used.contains(volume.metadata.id)
        }
        try await call.reply(fields: ["Volumes": found.map(\.json), "Warnings": JSONValue.null])
    }

    private static func create(_ call: Call) async throws {
        let body = try await call.body()
        try check(driver: body, name: "Driver", options: "DriverOpts")
        var (labels, name) = try (body.markedLabels(), body.text("Name") ?? "")
        if name.isEmpty {
            (name, labels[Volume.anonymousLabel]) = (
                SHA256.hash(data: Array(CoveyClient.requestID().utf8)).hexadecimal, ""
            )
        }
        try await call.reply(call.provideVolume(name, labels: labels).json, status: .created)
    }

    private static func delete(_ call: Call) async throws {
        do { try await call.complete(call.client.volumes.delete("\(call.volume(call.name).metadata.id)")) } catch let
            error as CoveyError
        {
            guard error.code == .notFound, call.flag("force") else { throw error }
        }
        try await call.done()
    }

    private static func prune(_ call: Call) async throws {
        let filters = try call.filters("label", "label!", "all")
        let takesNamed = try filters.flag("all") == true
        var deleted: [Volume] = []
        for volume in try await call.volumes()
        where (takesNamed || volume.isAnonymous)
            && filters.allows(labels: volume.metadata.clientLabels, created: volume.metadata.createdAt)
        {
            if try await pruning({ try await call.complete(call.client.volumes.delete("\(volume.metadata.id)")) }) {
                deleted.append(volume)
            }
        }
        try await call.reply(fields: [
            "VolumesDeleted": deleted.map(\.metadata.name),
            "SpaceReclaimed": deleted.compactMap(\.status.allocated?.bytes).reduce(0, +),
        ])
    }
}

extension Volume {
    fileprivate var isAnonymous: Bool { metadata.labels[Self.anonymousLabel] != nil }

    /// It is a disk, so the host has no mount point of it.
    var json: JSONValue {
        .fields([
            "Name": metadata.name, "Driver": "local", "Mountpoint": "", "Scope": "local",
            "CreatedAt": "\(metadata.createdAt)", "Labels": metadata.clientLabels.unlessEmpty,
            "Options": JSONValue.null,
        ])
    }
}

extension Call {
    /// Covey's own named volumes can be mounted by name, but are left out here: scripts delete what is listed.
    func volumes() async throws -> [Volume] {
        try await client.volumes.list().filter { ($0.metadata.isDockers || $0.isAnonymous) && !$0.spec.deleting }
    }

    func volume(_ name: String) async throws -> Volume {
        guard let found = try await ifFound({ try await client.volumes.get(name) }), found.metadata.name == name else {
            throw CoveyError(.notFound, "get \(name): no such volume")
        }
        return found
    }

    /// The volume of a name, which is created if it is missing.
    func provideVolume(_ name: String, labels: [String: String]) async throws -> Volume {
        if let found = try await ifFound({ try await volume(name) }) { return found }
        do {
            return try await complete(client.volumes.create(name, size: RunSteps.volumeSize, labels: labels))
        } catch let error as CoveyError where error.code == .conflict {
            return try await volume(name)
        }
    }
}
