internal import CoveyAPI
internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import HTTPTypes
internal import NIOCore

/// The archives of copy steps. They are kept in the tenant's builder, so the host never unpacks one.
struct TemplateFiles: Sendable {
    static let route = ["v3", "uploads"]
    static let directory = "/var/cache/e2b"
    private static let urlSeconds: Int64 = 3600

    let keys: SandboxKeys
    let exchange: HTTPExchange

    private var now: Int64 { wallClockTime().milliseconds / 1000 }

    static func checked(hash: String) throws -> String {
        guard ContentDigest(hex: hash) != nil else {
            throw CoveyError(.invalid, "the hash of the files is not a SHA-256")
        }
        return hash
    }

    /// Whether an archive is there, and a signed URL for it: clients send no key with an upload.
    func offer(_ hash: String, _ client: CoveyClient, key: String) async throws -> JSONValue {
        let path = "\(Self.directory)/\(try Self.checked(hash: hash))"
        // A builder that does not run cannot say, and gets it again.
        let isRunning = try await ifFound { try await client.machines.get(Builder.name) }?.status.phase == .running
        let entry = isRunning ? try await ifFound { try await client.files(of: Builder.name).stat(path) } : nil
        let expiry = now + Self.urlSeconds
        let token = try await keys.token(.upload, for: "\(hash) \(expiry)", key: key)
        let isTLS = exchange.isTLS || exchange.header("X-Forwarded-Proto") == "https"
        let base = (["\(isTLS ? "https" : "http")://\(exchange.head.authority ?? "")"] + Self.route).joined(
            separator: "/")
        return .fields(["present": entry != nil, "url": "\(base)/\(hash)?expires=\(expiry)&token=\(token)"])
    }

    func receive(_ target: RequestTarget) async throws {
        let hash = try Self.checked(hash: target.path.last ?? "")
        let expiry = Int64(target["expires"] ?? "") ?? 0
        let key = try await keys.reportingFailure(from: exchange.peer) {
            try await keys.key(of: target["token"], .upload, for: "\(hash) \(expiry)")
        }
        guard expiry >= now else {
            throw CoveyError(.unauthenticated, "the upload's URL has expired", remedy: "build the template again")
        }
        // Without a name, calls are made in the key's own tenant.
        let client = try await CoveyClient(keys.api, for: .delegate(address: exchange.peer, tokenID: key), tenant: "")
        try await exchange.asStream {
            try await Builder(client).start()
            // A build must not see an archive that is still growing.
            let files = client.files(of: Builder.name)
            let partial = "/var/tmp/build-\(CoveyClient.requestID())"
            _ = try await files.write(partial) { try await exchange.content.next().map { Array(buffer: $0) } }
            _ = try await files.move(partial, to: "\(Self.directory)/\(hash)")
        }
        try await exchange.reply(.ok, nil)
    }
}
