internal import CoveyModel
internal import GRPCCore
internal import Glibc
internal import NIOCore
internal import NIOSSL

/// Says why a call to etcd has failed, without the descriptions of gRPC and NIO, which are about their own channels.
enum TransportFailure {
    /// etcd's own message if it has sent the status; otherwise what became of the connection, which may be empty.
    static func reason(for error: RPCError, status: EtcdStatus, sent: Bool) -> String {
        if let reason = reason(for: error) { return reason }
        guard sent else { return "" }
        switch status {
        case .cancelled, .unknown, .deadlineExceeded, .internalError, .unavailable:
            // The client makes these statuses too, but only one from the server comes with headers.
            if !error.metadata.isEmpty { return error.message }
            return status == .deadlineExceeded ? "the call timed out" : "the connection was lost"
        case .ok, .invalidArgument, .notFound, .alreadyExists, .permissionDenied, .resourceExhausted,
            .failedPrecondition, .aborted, .outOfRange, .unimplemented, .dataLoss, .unauthenticated:
            return error.message
        }
    }

    /// The cause behind an error; nil if there is none that an operator could act on.
    static func reason(for error: any Error) -> String? {
        switch error {
        case let error as RPCError: error.cause.flatMap { reason(for: $0) }
        case let error as CoveyError: error.message
        case let error as IOError: String(cString: strerror(error.errnoCode)).lowercased()
        case ChannelError.connectTimeout: "the connection timed out"
        case NIOSSLError.uncleanShutdown: "the connection was lost"
        case is NIOSSLError, is NIOSSLExtraError, is BoringSSLError: "TLS failed: a certificate may have been refused"
        case _: nil
        }
    }
}
