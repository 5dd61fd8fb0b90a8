internal import CoveyClient
internal import CoveyModel
internal import CoveyPKI
internal import CoveySystem
internal import CoveyText
internal import FoundationEssentials

/// The clusters that a user has logged in to: `~/.config/covey/contexts.json`, which only that user can read.
struct Contexts: Codable, Sendable {
    struct Context: Codable, Sendable {
        var api: RemoteAPI
        /// Nil is the credential's own.
        var tenant: String?
    }

    /// The name of the daemon on this host.
    static let local = "local"

    var current = local
    var saved: [String: Context] = [:]

    private static var path: String {
        get throws { parentFolder(try SSHFolder.ofUser().path) + "/contexts.json" }
    }

    /// Errors: ``ErrorCode/corrupt``.
    static func load() throws -> Contexts {
        guard let path = try? path, fileExists(path) else { return Contexts() }
        do { return try JSONDecoder().decode(Contexts.self, from: Data(try readFile(path, limit: 1 << 20))) } catch {
            throw CoveyError(.corrupt, "\(path) cannot be read", remedy: "remove it, and run covey login again")
        }
    }

    func save() throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        try makeFolder(parentFolder(try Self.path))
        try writeFileAtomically(try Self.path, Array(try encoder.encode(self)))
    }

    /// Nil for ``local``. Errors: ``ErrorCode/notFound``.
    func context(_ name: String) throws -> Context? {
        guard saved[name] != nil || name == Self.local else {
            throw CoveyError.notFound("context", name, remedy: "list them with covey context ls")
        }
        return saved[name]
    }

    /// The daemon that an address, or else the selected context, means, with the credential of the environment.
    static func resolve(host: String?) throws -> (endpoint: DaemonEndpoint, tenant: String?) {
        var found: Context
        if let host {
            let endpoint = try DaemonEndpoint(host)
            guard case .remote(let api) = endpoint else { return (endpoint, nil) }
            found = Context(api: api)
            if variable("COVEY_TOKEN") == nil {
                let all = try load()
                let ordered =
                    [all.saved[all.current]].compactMap(\.self) + all.saved.sorted { $0.key < $1.key }.map(\.value)
                found = ordered.first { Set($0.api.servers).isSuperset(of: api.servers) } ?? found
                found.api.servers = api.servers
            }
        } else {
            let all = try load()
            guard let context = try all.context(variable("COVEY_CONTEXT") ?? all.current) else {
                return (.standard, nil)
            }
            found = context
        }
        if let token = variable("COVEY_TOKEN") { (found.api.token, found.tenant) = (token, nil) }
        if let ca = variable("COVEY_CA") { found.api.caHash = try hash(ofCA: ca) }
        return (.remote(found.api), found.tenant)
    }

    /// The hash of a CA that is given as a PEM file, or as that hash.
    static func hash(ofCA text: String) throws -> String {
        if text.utf8.count == 64, text.allSatisfy(\.isHexDigit) { return text.lowercased() }
        return try PeerCertificate(pem: try TextFile(text).text).hash
    }

    /// Without the line end that a file gives it; nil if it is empty.
    static func variable(_ name: String) -> String? {
        let lines = ProcessEnvironment[name]?.split(whereSeparator: \.isNewline) ?? []
        return lines.isEmpty ? nil : lines.joined()
    }
}
