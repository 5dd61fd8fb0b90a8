internal import CoveyAPI
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import Crypto
internal import FoundationEssentials

/// Finds the sandbox of a signed URL, which does not name it, by trying the tokens that are in use.
final class SignedURLs: Sendable {
    private static let capacity = 8192

    private let keys: SandboxKeys
    /// Sandbox ids by token.
    private let known = Guarded([String: String]())
    private let reload = Guarded<(at: ContinuousClock.Instant, task: Task<Void, any Error>)?>(nil)

    init(keys: SandboxKeys) { self.keys = keys }

    func remember(_ token: String, of id: String) {
        known.use {
            if $0.count >= Self.capacity { $0 = [:] }
            $0[token] = id
        }
    }

    func forget(_ id: String) { known.use { $0 = $0.filter { $0.value != id } } }

    func sandbox(of target: RequestTarget, writes: Bool) async throws -> (token: String, id: String) {
        let (expiry, signature) = (target["signature_expiration"], target["signature"] ?? "")
        let digest = Data(base64Encoded: signature.dropFirst("v1_".count) + "=") ?? Data()
        var start = SHA256()
        start.update(
            data: Array("\(target["path"] ?? ""):\(writes ? "write" : "read"):\(target["username"] ?? ""):".utf8))
        func find() -> (String, String)? {
            known.use { $0 }.first { token, _ in
                var hash = start
                hash.update(data: Array((token + (expiry.map { ":\($0.prefix(20))" } ?? "")).utf8))
                return hash.finalize() == digest
            }
        }
        if let expiry, expiry.count > 20 || Int64(expiry) ?? 0 < wallClockTime().milliseconds / 1000 {
            throw CoveyError(.unauthenticated, "signature is already expired")
        }
        if let found = find() { return found }
        try await load()
        guard let found = find() else { throw CoveyError(.unauthenticated, "the signature is not that of a sandbox") }
        return found
    }

    /// Adds the tokens of all sandboxes' creators, for URLs from before a restart or from another node.
    /// Anybody can cause this, so it happens at most every 5 s.
    private func load() async throws {
        try await reload.use { last in
            if let last, last.at + .seconds(5) > .now { return last.task }
            let task = Task { try await self.readAll() }
            last = (.now, task)
            return task
        }.value
    }

    private func readAll() async throws {
        let root = OuterCaller.local(uid: 0, gid: 0, groups: [])
        let tenants = try await CoveyClient(keys.api, for: root).access.listTokens().map {
            $0.metadata.tenant ?? "\(Tenant.standard)"
        }
        for tenant in Set(tenants) {
            for sandbox in try await Sandbox.all(CoveyClient(keys.api, for: root, tenant: tenant)) {
                guard let key = try await keys.owner(of: sandbox.id) else { continue }
                remember(try await keys.token(.envd, for: sandbox.id, key: key), of: sandbox.id)
            }
        }
    }
}
