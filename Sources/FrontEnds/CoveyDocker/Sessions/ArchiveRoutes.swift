internal import CoveyArchive
internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials
internal import HTTPTypes
internal import NIOCore

/// Copies files into and out of a container, running or not.
enum ArchiveRoutes {
    static let all = [
        Route("GET|HEAD /containers/*/archive", streams: true, download),
        Route("PUT /containers/*/archive", streams: true, upload),
        Route("GET /containers/*/export", streams: true, export),
        Route("GET /containers/*/changes", streams: true, changes),
    ]

    private static func path(_ call: Call) throws -> String {
        guard let path = call["path"] else { throw CoveyError(.invalid, "path cannot be empty") }
        return path.hasPrefix("/") ? path : "/\(path)"
    }

    private static func download(_ call: Call) async throws {
        let (container, path, exchange) = (try await call.container(), try path(call), call.exchange)
        let start = Guarded([UInt8]())
        let scanner = Guarded(TarScanner())
        let described = Guarded(HTTPFields?.none)
        do {
            try await call.client.streams.pack(container.vm, PackWish(path: path)) { piece in
                guard case .bytes(let bytes) = piece else { return }
                if exchange.hasBegun { return try await exchange.stream(bytes, type: Call.tar) }
                start.use { $0 += bytes }
                guard let entry = try scanner.use({ try $0.feed(bytes) }).first else { return }
                let headers = try describe(entry, at: path)
                if exchange.head.method == .get {
                    return try await exchange.stream(start.use { $0 }, type: Call.tar, headers: headers)
                }
                described.use { $0 = headers }
                throw CancellationError()
            }
        } catch {
            if let headers = described.use({ $0 }) {
                return try await exchange.send(.ok, ByteBuffer(), type: Call.tar, headers: headers)
            }
            guard (error as? CoveyError)?.code == .notFound else { throw error }
            throw CoveyError(.notFound, "Could not find the file \(path) in container \(call.name)")
        }
        guard exchange.hasBegun else { throw CoveyError(.failure, "the container sent no archive") }
        try await exchange.endStream()
    }

    /// The mode has the bits of Go's `fs.FileMode`.
    private static func describe(_ entry: TarEntry, at path: String) throws -> HTTPFields {
        let (kind, link) = (
            entry.kind == .folder ? 1 << 31 : entry.kind == .link ? 1 << 27 : 0,
            String(decoding: entry.link, as: UTF8.self)
        )
        let stat = JSONValue.fields([
            "name": String(path.split(separator: "/").last ?? "/"), "size": entry.size,
            "mode": kind | Int(entry.mode & 0o777),
            "mtime": "\(Timestamp(milliseconds: min(max(entry.seconds, 0), 1 << 37) * 1000))",
            "linkTarget": link.isEmpty || link.hasPrefix("/") ? link : "\(parentFolder(path))/\(link)",
        ])
        return HTTPFields(named: ["X-Docker-Container-Path-Stat": Data(try stat.encoded().utf8).base64EncodedString()])
    }

    private static func upload(_ call: Call) async throws {
        let container = try await call.container()
        let owner = call.flag("copyUIDGID") ? container.config["User"]?.text?.unlessEmpty : nil
        let wish = UnpackWish(path: try path(call), user: owner, isExact: owner == nil, isPlainArchive: true)
        // An empty body counts as an empty archive.
        if let first = try await call.nextPart() {
            let head = Guarded<[UInt8]?>(first)
            try await call.client.streams.unpack(container.vm, wish) {
                if let first = head.use({ $0.take() }) { first } else { try await call.nextPart() }
            } note: { _ in
            }
        }
        try await call.done(.ok)
    }

    private static func changes(_ call: Call) async throws {
        let machine = try await call.container().machine
        let now = try await RootListing(of: machine, call.client)
        let image = machine.spec.imageID.map { "\($0)" } ?? machine.spec.image
        let before = try await call.client.withUnusedRoot(of: image) { try await RootListing(of: $0, call.client) }
        try await call.reply(now.changes(since: before).map { JSONValue.fields(["Path": $0, "Kind": $1.rawValue]) })
    }

    private static func export(_ call: Call) async throws {
        try await call.client.exportRoot(of: call.container().machine) {
            try await call.exchange.stream($0, type: Call.tar)
        }
        try await call.exchange.endStream()
    }
}
