internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import HTTPTypes
internal import NIOCore

/// `GET` and `POST /files`, in constant memory.
struct FileTransfer: Sendable {
    private static let mostFiles = 10000
    private static let type = "application/octet-stream"

    let files: FileClient
    let exchange: HTTPExchange
    let path: String?

    /// This may be the console's origin, so a browser must not render the file.
    func download() async throws {
        let headers: HTTPFields = [.contentDisposition: "attachment"]
        try await files.read(path ?? "") {
            try await exchange.stream($0, type: Self.type, headers: headers)
            return true
        }
        try await exchange.stream([], type: Self.type, headers: headers)
        try await exchange.endStream()
    }

    func upload() async throws {
        let source = try content()
        var written: [JSONValue] = []
        if let boundary = try MultipartReader.boundary(of: exchange.headers[.contentType] ?? "") {
            let parts = MultipartReader(boundary: boundary, source)
            while let name = try await parts.nextFile() {
                guard written.count < (path == nil ? Self.mostFiles : 1) else {
                    throw CoveyError(
                        .invalid, "an upload has at most \(Self.mostFiles) files, and one if it has a path")
                }
                written.append(try await write(path ?? name, parts.next))
            }
        } else {
            written.append(try await write(path ?? "", source))
        }
        try await exchange.reply(.ok, written)
    }

    private func content() throws -> ByteSource {
        let plain: ByteSource = { try await exchange.content.next().map { Array(buffer: $0) } }
        switch exchange.headers[.contentEncoding]?.lowercased() {
        case nil, "identity": return plain
        case "gzip": return try GzipReader(plain).next
        case let other?: throw CoveyError.refusing("the encoding \(other)", "use gzip")
        }
    }

    private func write(_ path: String, _ source: @escaping ByteSource) async throws -> JSONValue {
        var attributes: [String: String] = [:]
        for field in exchange.headers where field.name.canonicalName.hasPrefix("x-metadata-") {
            attributes[FileEntry.metadataPrefix + field.name.canonicalName.trimmingPrefix("x-metadata-")] = field.value
        }
        let entry = try await files.write(path, attributes: attributes, input: source)
        return .fields(["name": entry.name, "path": entry.path, "type": "file", "metadata": entry.metadata])
    }
}

/// Returns the next bytes, or nil at the end.
typealias ByteSource = @Sendable () async throws -> [UInt8]?
