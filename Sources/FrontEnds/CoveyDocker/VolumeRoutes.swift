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

    private static func list(_ call: Call) async throws {
        let filters = try call.filters("name", "label", "driver", "dangling")
        let dangling = try filters.flag("dangling")
        let machines = dangling == nil ? [] : try await call.client.machines.list()
        let used = Set(machines.flatMap(\.spec.declaredVolumes).map(\.volumeID))
        let bound = Set(machines.compactMap(Container.init).flatMap(\.boundVolumes.values))
        let found = try await call.volumes().filter { volume in
            try filters.allows(name: volume.metadata.name)
                && filters.allows(labels: volume.metadata.clientLabels, created: volume.metadata.createdAt)
                && filters.allows("driver", "local")
                && dangling != (used.contains(volume.metadata.id) || bound.contains(volume.metadata.name))
        }
        try await call.reply(fields: ["Volumes": found.map(\.json), "Warnings": JSONValue.null])
    }

    private static func create(_ call: Call) async throws {
        let body = try await call.body()
        let options = try VolumeOptions(body, name: "Driver", options: "DriverOpts")
        var (labels, name) = try (body.markedLabels(), body.text("Name") ?? "")
        if name.isEmpty {
            (name, labels[Volume.anonymousLabel]) = (
                SHA256.hash(data: Array(CoveyClient.requestID().utf8)).hexadecimal, ""
            )
        }
        try await call.reply(call.provideVolume(name, labels: labels, options).json, status: .created)
    }

    private static func delete(_ call: Call) async throws {
        do { try await call.delete(call.volume(call.name)) } catch let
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
            if try await pruning({ try await call.delete(volume, isPruned: true) }) {
                deleted.append(volume)
            }
        }
        try await call.reply(fields: [
            "VolumesDeleted": deleted.map(\.metadata.name),
            "SpaceReclaimed": deleted.filter { !$0.leavesTrash(because: .requested) }.compactMap(
                \.status.allocated?.bytes
            ).reduce(0, +),
        ])
    }
}

extension Volume {
    fileprivate var isAnonymous: Bool { metadata.labels[Self.anonymousLabel] != nil }

    /// A fork or a restore has made it, and it is anonymous only so that it goes with its VM.
    fileprivate var isCopyOfNamed: Bool {
        !metadata.isDockers && !(metadata.name.utf8.count == 64 && metadata.name.allSatisfy(\.isHexDigit))
    }

    /// It is a disk, so the host has no mount point of it.
    var json: JSONValue {
        .fields([
            "Name": metadata.name, "Driver": "local", "Mountpoint": "", "Scope": "local",
            "CreatedAt": "\(metadata.createdAt)", "Labels": metadata.clientLabels.unlessEmpty,
            "Options": (try? VolumeOptions(of: self))?.given.unlessEmpty,
        ])
    }
}

extension Call {
    /// Covey's own named volumes and their copies can be mounted by name, but are left out: scripts delete what is listed.
    func volumes() async throws -> [Volume] {
        try await client.volumes.list().filter {
            ($0.metadata.isDockers || $0.isAnonymous && !$0.isCopyOfNamed) && !$0.spec.deleting
        }
    }

    func volume(_ name: String) async throws -> Volume {
        guard let found = try await ifFound({ try await client.volumes.get(name) }), found.metadata.name == name else {
            throw CoveyError(.notFound, "get \(name): no such volume")
        }
        return found
    }

    /// The store knows the users of a volume, unless that stands for a host directory.
    func delete(_ volume: Volume, isPruned: Bool = false) async throws {
        let name = volume.metadata.name
        if volume.metadata.labels[Volume.binderLabel] != nil,
            let user = try await containers().first(where: { $0.boundVolumes.values.contains(name) })
        {
            throw CoveyError(
                .conflict, "volume \(name) is in use by \(user.name)", remedy: "remove that container first")
        }
        // Docker's clients have no way to ask for a purge.
        try await complete(client.volumes.delete("\(volume.metadata.id)", .keepIfPossible, isPruned: isPruned))
    }

    /// The volume of a name, which is created if it is missing.
    func provideVolume(_ name: String, labels: [String: String], _ options: VolumeOptions) async throws -> Volume {
        if let found = try await ifFound({ try await volume(name) }) { return found }
        do {
            let all = labels.merging(try options.labels(for: caller)) { $1 }
            return try await complete(client.volumes.create(name, size: options.size, labels: all))
        } catch let error as CoveyError where error.code == .conflict {
            return try await volume(name)
        }
    }
}
