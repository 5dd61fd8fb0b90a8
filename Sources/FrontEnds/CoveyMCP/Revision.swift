internal import CoveyHTTP
internal import CoveyModel

/// The revision of the protocol that a request uses.
struct Revision: Sendable {
    /// These begin with `initialize`.
    static let negotiated = ["2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"]
    /// With these, each request names its revision.
    static let stateless = ["2026-07-28"]
    static let server: JSONValue = ["name": "covey", "version": .string(CoveyVersion.current)]

    private let named: String?

    init(of parameters: JSONValue) { named = parameters["_meta"]?["io.modelcontextprotocol/protocolVersion"]?.text }

    /// The error for a revision that is not supported.
    var refusal: JSONValue? {
        let supported = Self.stateless + Self.negotiated
        guard let named, !supported.contains(named) else { return nil }
        return .fields([
            "code": -32022, "message": "this revision of the protocol is not supported",
            "data": JSONValue.fields(["requested": String(named.prefix(100)), "supported": supported]),
        ])
    }

    /// Adds the members that a stateless revision requires.
    func complete(_ result: JSONValue, isCacheable: Bool = false) -> JSONValue {
        guard named != nil else { return result }
        let marked = result.with([
            "resultType": "complete", "_meta": ["io.modelcontextprotocol/serverInfo": Self.server],
        ])
        return isCacheable ? marked.with(["ttlMs": 0, "cacheScope": "private"]) : marked
    }
}
