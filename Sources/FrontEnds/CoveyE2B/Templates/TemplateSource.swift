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
        let name: String = Self.untagged(TemplateName.local(text, in: client.tenant))
        if try await Self.readable({ try await client.pools.get(name) }) != nil {
            self = .pool(name)
        } else if let snapshot = try await Self.readable({ try await client.snapshots.get(name) }) {
            self = .snapshot(snapshot)
        } else {
            self = try await Self.amongImages(text, client)
        }
    }

    /// Passes over pools and snapshots.
    static func amongImages(_ text: String, _ client: CoveyClient) async throws -> TemplateSource {
        let library: TemplateLibrary = TemplateLibrary(client: client)
        if let built = try await readable({ try await library.find(TemplateName(text, in: client.tenant)) }) {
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
