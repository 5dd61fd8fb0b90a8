/// The head of a response to a builder's dockerd.
struct RegistryResponse {
    let bytes: [UInt8]

    init(_ status: String, length: Int64 = 0, _ fields: String...) {
        let lines = ["HTTP/1.1 \(status)", "Connection: close", "Content-Length: \(length)"] + fields
        bytes = Array((lines.joined(separator: "\r\n") + "\r\n\r\n").utf8)
    }
}
