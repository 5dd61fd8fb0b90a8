internal import CoveyClient
internal import CoveyModel

/// What a template's name means, in the order of precedence.
enum TemplateSource {
    case pool(String)
    case snapshot(Snapshot)
    case built(BuiltTemplate)
    case builtIn(BuiltInImage)
    /// It may not exist.
    case image(String)

    private static let aliases: [String: BuiltInImage] = ["base": .dev, "code-interpreter-v1": .jupyter]

    init(_ text: String, _ client: CoveyClient) async throws {
        if try await Self.readable({ try await client.pools.get(Self.untagged(text)) }) != nil {
            self = .pool(Self.untagged(text))
        } else if let snapshot = try await Self.readable({ try await client.snapshots.get(Self.untagged(text)) }) {
            self = .snapshot(snapshot)
        } else {
            self = try await Self.amongImages(text, client)
        }
    }

    /// Passes over pools and snapshots.
    static func amongImages(_ text: String, _ client: CoveyClient) async throws -> TemplateSource {
        if let built = try await readable({ try await TemplateLibrary(client: client).find(TemplateName(text)) }) {
            return .built(built)
        }
        let name = untagged(text)
        if name != text, try await readable({ try await client.images.get(text) }) != nil { return .image(text) }
        return (aliases[name] ?? BuiltInImage(rawValue: name)).map { .builtIn($0) } ?? .image(name)
    }

    /// Whether a sandbox can be created from it.
    func exists(_ client: CoveyClient) async throws -> Bool {
        switch self {
        case .built(let template) where template.settings.hasSnapshot:
            try await Self.readable { try await client.snapshots.get(template.snapshot) }?.status.state == .ready
        case .image(let name): try await Self.readable { try await client.images.get(name) } != nil
        case .pool, .snapshot, .built, .builtIn: true
        }
    }

    private static func untagged(_ text: String) -> String {
        let suffix = ":\(TemplateName.defaultTag)"
        return text.hasSuffix(suffix) ? String(text.dropLast(suffix.count)) : text
    }

    private static func readable<T>(_ get: () async throws -> T?) async throws -> T? {
        do { return try await get() } catch let error as CoveyError
            where [.notFound, .denied, .invalid].contains(error.code)
        { return nil }
    }
}
