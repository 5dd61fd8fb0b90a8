package import CoveyModel
package import CoveySystem
internal import Glibc
package import NIOCore

/// What one HTTP client may cost.
package struct HTTPLimits: Sendable {
    /// They may take half of the process's file descriptors.
    package static let connections = min(max(Int(getdtablesize()) / 2, 512), 4096)
    /// Bytes of the URL or one header, and of all together.
    static let (field, head) = (16 << 10, 32 << 10)
    package static let headers = 100
    /// Bytes of a JSON body. It has room for a VM's files in base64.
    package static let body = 2 << 20
    /// How deeply arrays and objects may nest.
    package static let deepest = 32
    /// Bytes of a WebSocket message.
    package static let message = 1 << 20
    /// Bytes of each output stream that a one-call exec returns.
    package static let output = 4 << 20

    /// For a request's head, and again for its JSON body.
    package var request = TimeAmount.seconds(10)
    /// For each part of an upload, and between requests.
    var idle = TimeAmount.seconds(60)
    /// If set, it counts the open connections, and an idle one is closed only to make room.
    var open: Guarded<Int>?
    /// How many more requests may stay open. The other connections are kept for short calls.
    package var freeStreams = Guarded(HTTPLimits.connections * 3 / 4)
    /// How long a client may leave a response unread.
    var unread = TimeAmount.minutes(5)
    /// Between the heartbeats of event streams and WebSockets.
    package var heartbeat = TimeAmount.seconds(15)

    package init() {}

    /// A JSON decoder recurses, and so must not be given more than the stack holds. Counting values is much quicker than
    /// decoding them.
    package static func checkDepth(_ json: [UInt8], mostValues: Int = .max) throws(CoveyError) {
        var values = 0
        var (depth, isInString, isEscaped) = (0, false, false)
        for byte in json {
            if isInString {
                isInString = isEscaped || byte != UInt8(ascii: "\"")
                isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
                continue
            }
            isInString = byte == UInt8(ascii: "\"")
            if byte == UInt8(ascii: "[") || byte == UInt8(ascii: "{") { depth += 1 }
            if byte == UInt8(ascii: "]") || byte == UInt8(ascii: "}") { depth -= 1 }
            if byte == UInt8(ascii: ",") { values += 1 }
            guard values < mostValues else {
                throw CoveyError(.invalid, "the body has more than \(mostValues) values", remedy: "send shorter lists")
            }
            guard depth <= deepest else {
                throw CoveyError(.invalid, "the body is nested more than \(deepest) levels deep")
            }
        }
    }
}
