internal import CoveyModel
internal import SwiftProtobuf

/// Watches the HTTP/2 connection between a client and BuildKit for finished images.
struct BuildKitTap {
    struct Result: Hashable {
        let id: ContentDigest
        let names: [ImageReference]
    }

    /// Sent in the builder's place at once, because gRPC gives a server 20 s for its first frame, and a start takes longer.
    static let settings = HTTP2Frame(.settings).bytes
    private static let acknowledgement = HTTP2Frame(.settings, flags: HTTP2Frame.acknowledges).bytes
    private static let grpcPrefixLength = 5
    /// The frontend's option for `--pull`, as the key and the value of an entry of a protobuf map.
    private static let pullOption: [UInt8] = Array("image-resolve-mode\u{12}\u{4}pull".utf8)

    /// Whether the client has asked for a build with `--pull`.
    private(set) var asksToPull: Bool = false
    /// The client's last bytes, in which that option may have begun.
    private var tail: [UInt8] = []

    /// The client's bytes until it has acknowledged ``settings``, which the builder must not see; then nil.
    private var opening: [UInt8]? = []
    private var input: [UInt8] = []
    private var output: [UInt8] = []
    /// The data of each open stream; empty once it is too long to be one response.
    private var streams: [Int: [UInt8]] = [:]

    /// Ends the connection with a message, which the client shows.
    static func goAway(_ message: String) -> [UInt8] {
        let everyStream: [UInt8] = [0x7F, 0xFF, 0xFF, 0xFF]
        let internalError: [UInt8] = [0, 0, 0, 2]
        return HTTP2Frame(.goAway, everyStream + internalError + message.utf8.prefix(4096)).bytes
    }

    /// What is passed on to the builder.
    mutating func fromClient(_ bytes: [UInt8]) -> [UInt8] {
        let recent: [UInt8] = tail + bytes
        if !asksToPull, recent.firstRange(of: Self.pullOption) != nil { asksToPull = true }
        tail = Array(recent.suffix(Self.pullOption.count))
        guard var held = opening.take() else { return bytes }
        held += bytes
        if let range = held.dropFirst(HTTP2Frame.prefaceLength).firstRange(of: Self.acknowledgement) {
            held.removeSubrange(range)
        } else if held.count < 1 << 20 {
            (opening, held) = (held, [])
        }
        return held
    }

    /// The images of the calls that end in these bytes.
    mutating func fromBuilder(_ bytes: [UInt8]) -> [Result] {
        var (rest, results) = ((input + bytes)[...], [Result]())
        while let frame = HTTP2Frame(takingFrom: &rest) {
            output += frame.bytes
            let stream = frame.stream
            if frame.kind == .data, streams[stream] != [], !frame.payload.isEmpty {
                streams[stream, default: []] += frame.payload
                if streams[stream, default: []].count > 256 << 10 { streams[stream] = [] }
            }
            // Trailers end a call.
            if frame.kind == .headers, frame.flags & HTTP2Frame.endStream != 0,
                let result = streams.removeValue(forKey: stream).flatMap(Self.result)
            {
                results.append(result)
            }
            // Streams that were reset have no end.
            if streams.count > 256, let oldest = streams.keys.min() { streams[oldest] = nil }
        }
        input = Array(rest)
        return results
    }

    /// The builder's complete frames so far.
    mutating func takeOutput() -> [UInt8] { exchange(&output, with: []) }

    private static func result(_ data: [UInt8]) -> Result? {
        // Other calls return other messages.
        let values =
            (try? Buildkit_SolveResponse(serializedBytes: Array(data.dropFirst(grpcPrefixLength))))?.exported ?? [:]
        guard let id = ContentDigest(values["containerimage.digest"] ?? "") else { return nil }
        return Result(
            id: id,
            names: (values["image.name"] ?? "").split(separator: ",").compactMap { try? ImageReference(String($0)) })
    }

}
