internal import CoveyHTTP
internal import Crypto
internal import FoundationEssentials
internal import HTTPTypes

/// A browser's credential: a token in a cookie, encrypted with a key that the page keeps.
///
/// Browsers send a cookie to every port of a host, also to a VM's published port. The key stays with its origin, and the
/// page cannot read the cookie, so neither a VM nor a script gets the token. The daemon stores nothing.
struct SessionCookie: Sendable {
    static let lifetime = Duration.seconds(12 * 3600)

    let token: String
    /// Whether the token was created for this session.
    let ownsToken: Bool

    init(token: String, ownsToken: Bool) { (self.token, self.ownsToken) = (token, ownsToken) }

    /// Nil unless the request has a cookie and its key.
    init?(of exchange: HTTPExchange) {
        // A browser cannot set headers on a WebSocket.
        let offered = exchange.subprotocols.first { $0.hasPrefix("key.") }?.dropFirst(4)
        guard let key = (exchange.header("Covey-Session-Key")?[...] ?? offered).flatMap(Self.decode), key.count == 32
        else { return nil }
        let prefix = Self.name(exchange) + "="
        let cookies = exchange.headers[.cookie]?.split { $0 == ";" || $0 == " " } ?? []
        let opened = cookies.lazy.filter { $0.hasPrefix(prefix) }.compactMap { Self.decode($0.dropFirst(prefix.count)) }
            .compactMap { try? ChaChaPoly.open(.init(combined: $0), using: SymmetricKey(data: key)) }
        guard let plain = opened.first else { return nil }
        self.init(token: String(decoding: plain.dropFirst(), as: UTF8.self), ownsToken: plain.first == 1)
    }

    /// A new key, and the `Set-Cookie` header that goes with it.
    func seal(for exchange: HTTPExchange) throws -> (key: String, header: String) {
        let key = SymmetricKey(size: .bits256)
        let value = Self.encode(try ChaChaPoly.seal([ownsToken ? 1 : 0] + token.utf8, using: key).combined)
        // Browsers drop a larger cookie without notice.
        guard value.count < 4000 else {
            throw Problem(.badRequest, "this token is too large for a cookie", remedy: "use an API token")
        }
        return (key.withUnsafeBytes { Self.encode(Data($0)) }, Self.header(value, Self.lifetime, exchange))
    }

    /// The `Set-Cookie` header that removes the cookie.
    static func removal(for exchange: HTTPExchange) -> String { header("", .zero, exchange) }

    /// Base64 as URLs, cookies and subprotocols can carry it.
    static func encode(_ data: Data) -> String {
        data.base64EncodedString().replacing("+", with: "-").replacing("/", with: "_").filter { $0 != "=" }
    }

    private static func decode(_ text: Substring) -> Data? {
        let padding = String(repeating: "=", count: (4 - text.count % 4) % 4)
        return Data(base64Encoded: text.replacing("-", with: "+").replacing("_", with: "/") + padding)
    }

    /// With the port, so that consoles on one host do not replace each other's cookie.
    private static func name(_ exchange: HTTPExchange) -> String { "covey-session-\(exchange.host.port ?? 0)" }

    private static func header(_ value: String, _ age: Duration, _ exchange: HTTPExchange) -> String {
        let isSecure = exchange.isTLS || exchange.headers[.origin]?.hasPrefix("https:") == true
        return "\(name(exchange))=\(value); Path=/v1; Max-Age=\(age.components.seconds); HttpOnly; SameSite=Strict"
            + (isSecure ? "; Secure" : "")
    }
}
