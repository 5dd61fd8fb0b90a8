internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import Crypto
internal import HTTPTypes

/// Covey's images of one content. Covey has a record for each name, and Docker one image with several.
struct DockerImage: Sendable {
    /// The one that was asked for.
    let record: Image
    let records: [Image]
    /// Whether it was found by its id rather than by a name.
    var isByID = true

    var id: String { record.dockerID }
    var tags: [String] { records.compactMap(\.reference).filter { $0.digest == nil }.map(\.familiar).sorted() }
    var isDangling: Bool { records.allSatisfy { ImageName.isUntagged($0.metadata.name) } }
    var labels: [String: String] { record.status.configuration.labels ?? [:] }
    var size: Int64 { record.status.allocated?.bytes ?? 0 }
    var created: Timestamp { records.map(\.metadata.createdAt).min() ?? record.metadata.createdAt }

    private var origin: CommitOrigin? { records.lazy.compactMap(CommitOrigin.init(of:)).first }

    private var digests: [String] {
        let pulled = records.filter(\.spec.isPulled).compactMap(\.status.origin)
        return Set(
            pulled.compactMap { origin in
                (try? ImageReference(origin.reference)).map { "\($0.familiarRepository)@\(origin.registryDigest)" }
            }
        ).sorted()
    }

    private var common: JSONValue { .fields(["Id": id, "RepoTags": tags, "RepoDigests": digests, "Size": size]) }

    var summary: JSONValue {
        common.with([
            "ParentId": origin?.parent ?? "", "Created": created.seconds, "Labels": labels.unlessEmpty,
            "SharedSize": -1,
            "Containers": -1,
        ])
    }

    var details: JSONValue {
        common.with([
            "Parent": origin?.parent ?? "", "Container": origin?.container,
            "ContainerConfig": origin.map { ["Image": $0.parentName] }, "Created": "\(created)",
            "Metadata": ["LastTagTime": "\(record.status.namedAt ?? record.metadata.createdAt)"],
            "Config": record.status.configuration.oci.with(["OnBuild": JSONValue.null]), "Os": "linux",
            "Architecture": record.spec.architecture.goName,
            "RootFS": JSONValue.fields(["Type": "layers", "Layers": record.status.origin?.layers.map(\.digest) ?? []]),
        ])
    }
}

extension Image {
    var dockerID: String {
        if let digest = status.origin?.configurationDigest ?? metadata.labels[RestoredLabel.configurationDigest] {
            return digest
        }
        let key = metadata.labels[RestoredLabel.contentKey] ?? contentKey
        return "sha256:" + SHA256.hash(data: Array(key.utf8)).hexadecimal
    }

    /// Its name for Docker's clients. To them, `busybox` and `debian` are Docker Hub's.
    var reference: ImageReference? {
        let name = metadata.name
        return ImageName.isUntagged(name) || [ImageName.builtIn, "debian"].contains(name)
            ? nil : try? ImageReference(name).withTag
    }
}

extension Call {
    /// Newest first.
    func images() async throws -> [DockerImage] {
        let records = try await client.images.list().filter {
            $0.status.state == .ready && $0.metadata.name != Builder.name
                && ($0.reference != nil || ImageName.isUntagged($0.metadata.name))
        }
        return Dictionary(grouping: records, by: \.contentKey).values.map {
            DockerImage(record: $0.first { $0.reference != nil } ?? $0[0], records: $0)
        }
        .sorted { ($0.created, $0.id) > ($1.created, $1.id) }
    }

    /// The image with this name, id or start of an id; by default the one in the path.
    func image(_ given: String? = nil) async throws -> DockerImage {
        let (text, all) = (given ?? name, try await images())
        let wanted = try? ImageReference(text).withTag
        func isWanted(_ record: Image) -> Bool {
            guard let digest = wanted?.digest else { return wanted != nil && record.reference == wanted }
            return record.reference?.repository == wanted?.repository
                && (record.reference?.digest == digest || record.status.origin?.manifestDigest == "\(digest)"
                    || record.status.origin?.indexDigest == "\(digest)")
        }
        for image in all {
            if let record = image.records.first(where: isWanted) {
                return DockerImage(record: record, records: image.records, isByID: false)
            }
        }
        let digits = text.trimmingPrefix("sha256:")
        if digits.count >= 4, let found = try all.identified(by: "sha256:\(digits)", \.id) { return found }
        throw CoveyError(.notFound, "No such image: \(wanted?.familiar ?? text)")
    }

    /// The reference in a parameter, with the `tag` parameter's tag or digest.
    func reference(_ repository: String?) throws -> ImageReference? {
        guard let repository else { return nil }
        let parsed = try ImageReference(repository)
        return try self["tag"].map {
            try ImageReference(parsed.familiarRepository + ($0.contains(":") ? "@" : ":") + $0)
        } ?? parsed.withTag
    }

    func checkPlatform(_ architecture: Architecture) throws { try architecture.check(platform: self["platform"]) }
}

extension Architecture {
    var goName: String { self == .amd64 ? "amd64" : "arm64" }

    func check(platform: String?) throws {
        guard let platform, !"linux/\(goName)/".hasPrefix(platform.replacing("x86_64", with: "amd64") + "/") else {
            return
        }
        throw CoveyError.refusing("the platform \(platform)", "use linux/\(goName), which is the host's")
    }
}
