internal import CResources
internal import CoveyModel
internal import CoveySystem
internal import HTTPTypes
internal import NIOCore

/// The web console's files.
enum ConsolePages {
    private static let policy = [
        "default-src 'none'", "script-src 'self'", "style-src 'self'", "img-src 'self'", "connect-src 'self'",
        "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'", "require-trusted-types-for 'script'",
    ].joined(separator: "; ")
    private static let types = [
        "html": "text/html", "js": "text/javascript", "css": "text/css", "svg": "image/svg+xml",
    ]
    /// Where Debian's libjs-xterm puts its files, in its various versions.
    private static let xterm = [
        "xterm/xterm.js": ["xterm.js", "lib/xterm.js"], "xterm/xterm.css": ["xterm.css", "css/xterm.css"],
    ]

    /// Any path outside `/console` is a view of the one page.
    static func send(_ path: [String], _ exchange: HTTPExchange) async throws {
        let name = path.first == "console" ? path.dropFirst().joined(separator: "/") : "index.html"
        guard let type = name.split(separator: ".").last.flatMap({ types[String($0)] }), let body = try await read(name)
        else {
            throw Problem(
                .notFound, "there is no such file", remedy: xterm[name] == nil ? nil : "install libjs-xterm",
                code: .notFound)
        }
        var headers: HTTPFields = [.contentSecurityPolicy: policy, .cacheControl: "no-cache"]
        for (name, value) in ["Referrer-Policy": "no-referrer", "Cross-Origin-Opener-Policy": "same-origin"] {
            if let name = HTTPField.Name(name) { headers[name] = value }
        }
        try await exchange.send(.ok, body, type: "\(type); charset=utf-8", headers: headers)
    }

    private static func read(_ name: String) async throws -> ByteBuffer? {
        if let candidates = xterm[name]?.map({ "/usr/share/javascript/xterm/\($0)" }) {
            return try await BlockingPool().run { try candidates.first(where: fileExists).map { try readFile($0) } }
                .map { ByteBuffer(bytes: $0) }
        }
        // The table and its strings are constants of the program, and it ends with an entry without a name.
        var file: UnsafePointer<covey_text_file> = covey_console_files
        while let found = file.pointee.name {
            if String(cString: found) == name { return ByteBuffer(string: String(cString: file.pointee.text)) }
            file += 1
        }
        return nil
    }
}
