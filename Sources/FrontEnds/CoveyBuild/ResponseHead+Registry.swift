internal import CoveyHTTP

extension ResponseHead {
    /// For a builder's dockerd, which gets one response on each connection.
    static func registry(_ status: Int, length: Int64 = 0, _ headers: (String, String)...) -> ResponseHead {
        ResponseHead(status, [("Connection", "close"), ("Content-Length", "\(length)")] + headers)
    }
}
