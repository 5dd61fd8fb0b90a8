internal import CoveyModel

/// Watches the HTTP/2 connection between a client and BuildKit for finished images. Source of the frames: RFC 9113.
struct BuildKitTap {
    struct Result: Hashable {
        let id: ContentDigest
        let names: [ImageReference]
    }

    /// Sent in the builder's place at once, because gRPC gives a server 20 s for its first frame, and a start takes longer.
    static let settings: [UInt8] = [0, 0, 0, 4, 0, 0, 0, 0, 0]
    private static let acknowledgement: [UInt8] = [0, 0, 0, 4, 1, 0, 0, 0, 0]
    private static let (headerLength, prefaceLength) = (9, 24)

    /// The client's bytes until it has acknowledged ``settings``, which the builder must not see; then nil.
    private var opening: [UInt8]? = []
    private var input: [UInt8] = []
    private var output: [UInt8] = []
    /// The data of each open stream; empty once it is too long to be one response.
    private var streams: [Int: [UInt8]] = [:]

    /// Ends the connection with a message, which the client shows.
    static func goAway(_ message: String) -> [UInt8] {
        let payload: [UInt8] = [0x7F, 0xFF, 0xFF, 0xFF, 0, 0, 0, 2] + message.utf8.prefix(4096)
        return [0, UInt8(payload.count >> 8), UInt8(payload.count & 255), 7, 0, 0, 0, 0, 0] + payload
    }

    /// What is passed on to the builder.
    mutating func fromClient(_ bytes: [UInt8]) -> [UInt8] {
        guard var held = opening.take() else { return bytes }
        held += bytes
        if let range = held.dropFirst(Self.prefaceLength).firstRange(of: Self.acknowledgement) {
            held.removeSubrange(range)
        } else if held.count < 1 << 20 {
            (opening, held) = (held, [])
        }
        return held
    }

    /// The images of the calls that end in these bytes.
    mutating func fromBuilder(_ bytes: [UInt8]) -> [Result] {
        var (rest, results) = ((input + bytes)[...], [Result]())
        while rest.count >= Self.headerLength, case let end = Self.headerLength + Self.number(rest.prefix(3)),
            rest.count >= end
        {
            let frame = Array(rest.prefix(end))
            rest = rest.dropFirst(end)
            output += frame
            let (type, stream, payload) = (frame[3], Self.number(frame[5..<9]), frame[Self.headerLength...])
            if type == 0, streams[stream] != [], !payload.isEmpty {
                streams[stream, default: []] += payload
                if streams[stream, default: []].count > 256 << 10 { streams[stream] = [] }
            }
            // Trailers end a call.
            if type == 1, frame[4] & 1 == 1, let result = streams.removeValue(forKey: stream).flatMap(Self.result) {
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

    /// Reads a `SolveResponse`: after gRPC's 5 bytes, a protobuf message that is only a map of strings.
    private static func result(_ data: [UInt8]) -> Result? {
        var (message, values) = (data.dropFirst(5), [String: String]())
        while !message.isEmpty {
            guard var entry = field(1, &message), let key = field(1, &entry) else { return nil }
            values[String(decoding: key, as: UTF8.self)] = String(decoding: field(2, &entry) ?? [], as: UTF8.self)
        }
        guard let id = ContentDigest(values["containerimage.digest"] ?? "") else { return nil }
        return Result(
            id: id,
            names: (values["image.name"] ?? "").split(separator: ",").compactMap { try? ImageReference(String($0)) })
    }

    /// Takes a length-delimited field from the front.
    private static func field(_ number: UInt8, _ bytes: inout ArraySlice<UInt8>) -> ArraySlice<UInt8>? {
        guard bytes.popFirst() == number << 3 | 2, let last = bytes.prefix(3).firstIndex(where: { $0 < 128 }) else {
            return nil
        }
        let length = bytes[...last].reversed().reduce(0) { $0 << 7 | Int($1 & 127) }
        let value = bytes[(last + 1)...].prefix(length)
        bytes = bytes[value.endIndex...]
        return value.count == length ? value : nil
    }

    private static func number(_ bytes: ArraySlice<UInt8>) -> Int { bytes.reduce(0) { $0 << 8 | Int($1) } }
}
