internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import HTTPTypes
internal import NIOCore

/// The web console's files.
struct ConsolePages {
    private static let policy = [
        "default-src 'none'", "script-src 'self'", "style-src 'self'", "img-src 'self'", "connect-src 'self'",
        "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'",
    ].joined(separator: "; ")
    private static let types = [
        "html": "text/html", "js": "text/javascript", "css": "text/css", "svg": "image/svg+xml",
    ]
    /// From Debian's libjs-xterm.
    private static let xtermStyle = "/usr/share/javascript/xterm/xterm.css"

    let file: @Sendable (String) -> String?

    /// For a browser, any path outside `/console` is a view of the one page. A script's mistyped path is not found.
    func send(_ path: [String], _ exchange: HTTPExchange) async throws {
        let isView = path == [""] || exchange.headers[.accept]?.contains("text/html") == true
        let name = path.first == "console" ? path.dropFirst().joined(separator: "/") : isView ? "index.html" : ""
        guard let type = name.split(separator: ".").last.flatMap({ Self.types[String($0)] }),
            let body = try await read(name)
        else {
            throw Problem(
                .notFound, "there is no such file",
                remedy: name.hasPrefix("xterm/") ? "install libjs-xterm and node-xterm" : nil, code: .notFound)
        }
        var headers: HTTPFields = [.contentSecurityPolicy: Self.policy, .cacheControl: "no-cache"]
        for (name, value) in ["Referrer-Policy": "no-referrer", "Cross-Origin-Opener-Policy": "same-origin"] {
            if let name = HTTPField.Name(name) { headers[name] = value }
        }
        try await exchange.send(.ok, body, type: "\(type); charset=utf-8", headers: headers)
    }

    private func read(_ name: String) async throws -> ByteBuffer? {
        if name == "xterm/xterm.js" {
            return try await BlockingPool().run { try XtermScript.read() }.map { ByteBuffer(bytes: $0) }
        }
        if name == "xterm/xterm.css" {
            return try await BlockingPool().run { fileExists(Self.xtermStyle) ? try readFile(Self.xtermStyle) : nil }
                .map { ByteBuffer(bytes: $0) }
        }
        return file(name).map { ByteBuffer(string: $0) }
    }
}
