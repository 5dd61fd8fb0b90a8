internal import CoveyModel
internal import NIOHTTP1

/// A guest's request that the rules allow, in the form in which the server gets it.
struct CheckedRequest {
    struct Refusal: Error {
        let status: HTTPResponseStatus
        let reason: String
        var name: String?
    }

    /// With these, some servers act on another method, path or host than the one that was checked.
    private static let overrides = [
        "x-http-method-override", "x-http-method", "x-method-override", "x-original-url", "x-rewrite-url",
        "x-forwarded-host",
    ]

    private(set) var head: HTTPRequestHead
    /// Nil if it has no `Host`.
    private let authority: Authority?
    /// The path and the query.
    let target: String
    let secrets: SecretSubstitution

    /// - Parameter verifiedName: The name that the guest has asked for and the server has proved; nil without TLS.
    init(_ request: HTTPRequestHead, on outer: Route, verifiedName: String?) throws(Refusal) {
        head = request
        let hosts = request.headers["host"]
        authority = hosts.first.flatMap { Authority($0.utf8) }
        let name = authority?.host
        guard hosts.count == (name == nil ? 0 : 1), let target = Self.target(of: request, host: authority),
            head.headers.normalizeFraming(head.version)
        else {
            throw Refusal(status: .badRequest, reason: "the request is ambiguous", name: name)
        }
        self.target = target
        if let verifiedName, name != verifiedName {
            throw Refusal(
                status: .misdirectedRequest, reason: "Host is not the TLS server name \(verifiedName)", name: name)
        }
        func refusal(_ part: String) -> Refusal {
            let reason = "no egress rule allows this \(request.method.rawValue) request, because of \(part)"
            return Refusal(status: .forbidden, reason: reason, name: name)
        }
        guard outer.entrance != .forward || request.uri.hasPrefix("http://"), let route = Self.route(outer, authority)
        else { throw refusal("its host") }
        if let part = route.objection(
            method: request.method.rawValue, target: target, to: name, isTLS: verifiedName != nil)
        {
            throw refusal(part)
        }
        if !route.allowsAll(to: name) { for header in Self.overrides { head.headers.remove(name: header) } }
        // The requests after such an upgrade could not be checked.
        let protocols = head.headers[canonicalForm: "upgrade"].map { $0.lowercased() }
        if protocols.contains(where: { ["h2", "http", "tls"].contains(where: $0.hasPrefix) }) {
            head.headers.remove(name: "upgrade")
        }
        // The response to TRACE is the request.
        var secrets = SecretSubstitution(route, server: request.method == .TRACE ? nil : verifiedName)
        secrets.apply(to: &head.headers, target: target)
        self.secrets = secrets
    }

    var name: String? { authority?.host }

    /// A server that ignores such a body reads it as a request, which could take in the next one with its secrets.
    var hasUnexpectedBody: Bool {
        ![.POST, .PUT, .PATCH].contains(head.method)
            && (head.headers.contains(name: "transfer-encoding")
                || head.headers.first(name: "content-length") ?? "0" != "0")
    }

    /// Whether a changed route would allow it too, with the same secrets.
    func isAllowed(on route: Route, isTLS: Bool) -> Bool {
        guard let route = Self.route(route, authority) else { return false }
        return route.objection(method: head.method.rawValue, target: target, to: name, isTLS: isTLS) == nil
            && !secrets.isRevoked(on: route)
    }

    /// Each request to the guests' HTTP proxy is for a server of its own.
    private static func route(_ outer: Route, _ authority: Authority?) -> Route? {
        outer.entrance == .forward ? authority.flatMap { outer.through(to: $0.host, port: $0.port ?? 80) } : outer
    }

    /// Nil for CONNECT, and for a URL that names another host.
    private static func target(of request: HTTPRequestHead, host: Authority?) -> String? {
        let uri = request.uri
        guard request.method != .CONNECT else { return nil }
        if uri.utf8.first == UInt8(ascii: "/") || uri == "*" { return uri }
        guard let host, let scheme = ["http://", "https://"].first(where: uri.hasPrefix) else { return nil }
        let text = uri.dropFirst(scheme.count).prefix { $0 != "/" }
        let usual: UInt16 = scheme == "http://" ? 80 : 443
        guard let named = Authority(text.utf8), named.host == host.host, named.port ?? usual == host.port ?? usual
        else {
            return nil
        }
        return "/" + uri[text.endIndex...].dropFirst()
    }
}

extension HTTPHeaders {
    /// Spells the transfer coding as NIO's encoders expect. Returns false if they would frame the body differently.
    mutating func normalizeFraming(_ version: HTTPVersion) -> Bool {
        let codings = self["transfer-encoding"]
        if codings.isEmpty { return true }
        guard codings.map({ $0.lowercased() }) == ["chunked"], version == .http1_1, !contains(name: "content-length")
        else { return false }
        replaceOrAdd(name: "Transfer-Encoding", value: "chunked")
        return true
    }
}
