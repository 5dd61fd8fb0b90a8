internal import FoundationEssentials

/// An http or https URL that may hold a token. Its description has only the scheme, host and port.
package struct WebhookURL: Hashable, Sendable, CustomStringConvertible {
    /// The whole URL, which must not be shown.
    package let secret: String
    package let description: String

    /// Nil for another scheme, without a host, and with a user or password.
    init?(_ text: String) {
        guard !text.contains(where: \.isWhitespace), let url = URL(string: text), let scheme = url.scheme,
            ["http", "https"].contains(scheme), let host = url.host, !host.isEmpty, url.user == nil,
            url.password == nil, (1...65535).contains(url.port ?? 1)
        else { return nil }
        let name: String = host.contains(":") ? "[\(host)]" : host
        let port: String = url.port.map { ":\($0)" } ?? ""
        secret = text
        description = "\(scheme)://\(name)\(port)/…"
    }
}
