internal import Glibc
internal import NIOCore
internal import NIOSSL

/// The libraries' errors in the words of the log of connections.
enum Explanation {
    static let unanswered = "the server ended the request before it had answered"

    static func ofConnecting(_ error: any Error) -> String {
        if case .connectTimeout? = error as? ChannelError { return "it does not answer" }
        switch (error as? IOError)?.errnoCode {
        case ECONNREFUSED: return "it has refused the connection"
        case ENETUNREACH, EHOSTUNREACH: return "the host has no route to it"
        case let code?: return String(cString: strerror(code)).lowercased()
        case nil: return "the connection has failed"
        }
    }

    static func ofServerHandshake(_ error: any Error) -> String {
        if error is NIOSSLExtraError { return "the server's certificate is for another name" }
        // BoringSSL's reason is public only as text. It decides nothing but these words.
        return "\(error)".contains("CERTIFICATE_VERIFY_FAILED")
            ? "the server's certificate is not trusted; if it has not expired, add its CA to guest.ca"
            : "the TLS handshake with the server has failed; it may need a client certificate or an older TLS"
    }
}
