internal import CoveyAPI
internal import CoveyArchive
internal import CoveyHTTP
internal import CoveyModel
internal import FoundationEssentials
internal import GRPCCore
internal import HTTPTypes
internal import NIOCore
internal import Synchronization

/// A call whose body is the bytes of a stream of requests.
final class UploadCall: Sendable {
    /// How many of the guest's notes on skipped files are returned.
    private static let mostNotes = 1000

    private let request: RoutedRequest
    /// What goes before and after the body.
    private let framing = Mutex<(before: [UInt8]?, after: [UInt8]?)>((nil, nil))
    /// For a kernel: how many more bytes are its own. Its modules follow.
    private let fileSize = Mutex(Int.max)

    init(_ request: RoutedRequest) { self.request = request }

    func respond() async throws {
        let method = request.endpoint.rpc.descriptor
        guard method.type != .clientStreaming else {
            return try await JSONCall(request).send(try await request.caller.call(method, first: first, next: next))
        }
        let notes = Mutex<[[UInt8]]>([])
        try await request.caller.call(method, first: first, next: next) { note in
            notes.withLock { if $0.count < Self.mostNotes { $0.append(WireField(1, bytes: note).serialized) } }
        }
        try await JSONCall(request).send(notes.withLock { Array($0.joined()) })
    }

    @Sendable private func first() async throws -> [UInt8] {
        if request.endpoint.route.form == .fileUpload { try frameAsArchive() }
        if let text = request.target[Endpoint.Option.fileSize.rawValue] {
            guard let size = Int(text), size > 0 else {
                throw CoveyError(.invalid, "fileSize must be a positive integer")
            }
            fileSize.withLock { $0 = size }
        }
        let type = request.endpoint.request
        let defaults =
            type["file"] != nil
            ? ["file": "upload"]
            : request.endpoint.route.form == .upload && type["plainArchive"] != nil ? ["plainArchive": "true"] : [:]
        return try await request.start(defaults: defaults)
    }

    @Sendable private func next() async throws -> [UInt8]? {
        let input = request.endpoint.rpc.input
        guard let data = input.data?.number else { return nil }
        if let before = framing.withLock({ $0.before.take() }) {
            return WireField(fileSize.withLock { $0 } > 0 ? data : input["modules"]?.number ?? data, bytes: before)
                .serialized
        }
        guard let part = try await request.exchange.content.next()?.readableBytesView else {
            return framing.withLock { $0.after.take() }.map { WireField(data, bytes: $0).serialized }
        }
        let own = fileSize.withLock { left in
            defer { left -= min(left, part.count) }
            return min(left, part.count)
        }
        guard own > 0 else { return WireField(input["modules"]?.number ?? data, bytes: part).serialized }
        if own < part.count { framing.withLock { $0.before = Array(part.dropFirst(own)) } }
        return WireField(data, bytes: part.prefix(own)).serialized
    }

    private func frameAsArchive() throws {
        guard let size = request.exchange.content.length else {
            throw Problem(
                .lengthRequired, "a file's size must be known in advance",
                remedy: "send Content-Length, or PUT a tar archive to …/archive")
        }
        guard let path = request.target["path"], let name = path.split(separator: "/").last, !path.hasSuffix("/"),
            name != ".", name != ".."
        else { throw CoveyError(.invalid, "path must name a file", remedy: "for example: path=/etc/motd") }
        guard let mode = UInt32(request.target[Endpoint.Option.mode.rawValue] ?? "644", radix: 8), mode <= 0o7777 else {
            throw CoveyError(.invalid, "mode must be octal, such as 644")
        }
        let entry = TarEntry(
            name: Array(name.utf8), kind: .file, mode: mode, seconds: Int64(Date().timeIntervalSince1970), size: size)
        let end = [UInt8](repeating: 0, count: TarHeader.padding(after: size)) + TarHeader.end
        framing.withLock { $0 = (TarHeader.bytes(entry), end) }
    }
}
