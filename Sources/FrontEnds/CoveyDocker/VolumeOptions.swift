internal import CoveyAPI
internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel

/// The options of a volume of the driver `local`.
struct VolumeOptions {
    enum Kind: Equatable {
        case disk(ByteCount)
        /// It stands for a host directory.
        case bind(String, readOnly: Bool)
        /// With its mount options.
        case tmpfs([String])
    }

    /// Holds them as JSON.
    static let label = Volume.optionsLabel
    /// The disk of a volume that keeps its data elsewhere.
    private static let leastSize = ByteCount.mebibytes(16)

    let given: [String: String]
    let kind: Kind

    /// - Parameters:
    ///   - name: The field with the driver's name.
    ///   - options: The field with its options.
    init(_ driver: Fields, name: String, options: String) throws {
        if let other = try driver.text(name), other != "local" {
            throw CoveyError(.notFound, "there is no volume driver \(other)", remedy: "use local")
        }
        try self.init(driver.pairs(options))
    }

    private init(_ given: [String: String]) throws {
        self.given = given
        let flags = (given["o"] ?? "").split(separator: ",").map(String.init)
        let isMount = Set(given.keys).isSubset(of: ["type", "o", "device"])
        if isMount, flags.contains("bind") || flags.contains("rbind") {
            guard let device = given["device"], device.hasPrefix("/") else {
                throw CoveyError(
                    .invalid, "the device of a bind volume is not an absolute path", remedy: "start it with /")
            }
            kind = .bind(device, readOnly: flags.contains("ro"))
        } else if isMount, given["type"] == "tmpfs" {
            try TmpfsMount(path: "/volume", options: flags).check()
            kind = .tmpfs(flags)
        } else if given.keys.allSatisfy({ $0 == "size" }) {
            kind = .disk(try given["size"].map { try parsed($0, "size", ByteCount.init) } ?? RunSteps.volumeSize)
        } else {
            throw CoveyError.refusing(
                "these options of a volume",
                "use o=bind, type=tmpfs or size; mount other file systems on the host, and bind them")
        }
    }

    init(of volume: Volume) throws {
        let saved = volume.metadata.labels[Self.label].flatMap { JSONValue(bytes: $0.utf8) }
        try self.init(saved?.members.compactMapValues(\.text) ?? [:])
    }

    var size: ByteCount { if case .disk(let size) = kind { size } else { Self.leastSize } }

    /// Errors: ``ErrorCode/unsupported`` for a restriction that a bind volume would lack.
    func checkEnforced() throws {
        let flags: [Substring] = (given["o"] ?? "").split(separator: ",")
        guard case .bind = kind, let flag = flags.first(where: { $0 == "noexec" || $0 == "nosuid" }) else { return }
        throw CoveyError.refusing(
            "the option \(flag) of a bind volume", "omit it; --security-opt no-new-privileges disarms setuid programs")
    }

    /// What a volume with these options is labelled with. Errors: ``ErrorCode/denied``, and as ``checkEnforced()``.
    func labels(for caller: OuterCaller) throws -> [String: String] {
        try checkEnforced()
        guard !given.isEmpty else { return [:] }
        var labels = [Self.label: try JSONValue.object(given.mapValues(JSONValue.string)).encoded()]
        switch (kind, caller) {
        case (.disk, _): break
        case (.tmpfs(let flags), _): labels[Volume.tmpfsLabel] = flags.joined(separator: ",")
        case (.bind, .local(let uid, _, _)): labels[Volume.binderLabel] = "\(uid)"
        case (.bind, _):
            throw CoveyError(
                .denied, "a container cannot bind a host directory", remedy: "create the volume on the host")
        }
        return labels
    }
}

extension Call {
    /// The options of a volume that a container is to mount; nil if it does not exist.
    /// Errors: ``ErrorCode/denied`` if another user has chosen a host directory, which would be served with the caller's rights.
    func options(ofVolume name: String) async throws -> VolumeOptions? {
        guard let found = try await ifFound({ try await volume(name) }) else { return nil }
        let options = try VolumeOptions(of: found)
        guard case .bind = options.kind else { return options }
        if case .local(let uid, _, _) = caller, ["0", "\(uid)"].contains(found.metadata.labels[Volume.binderLabel]) {
            return options
        }
        throw CoveyError(
            .denied, "volume \(name) stands for a host directory that another user has chosen",
            remedy: "remove it and create it yourself, or use a bind mount")
    }
}
