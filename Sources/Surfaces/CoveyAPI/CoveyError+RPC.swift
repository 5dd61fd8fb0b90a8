package import CoveyModel
package import GRPCCore
package import GRPCProtobuf
internal import SwiftProtobuf

extension ErrorCode {
    /// The one mapping to the status codes of gRPC.
    package var rpcCode: RPCError.Code {
        switch self {
        case .invalid: .invalidArgument
        case .notFound: .notFound
        case .conflict: .failedPrecondition
        case .unavailable: .unavailable
        case .denied: .permissionDenied
        case .unauthenticated: .unauthenticated
        case .exhausted: .resourceExhausted
        case .deadline: .deadlineExceeded
        case .cancelled: .cancelled
        case .outcomeUnknown: .aborted
        case .unsupported: .unimplemented
        case .corrupt: .dataLoss
        case .failure: .unknown
        case .internalError: .internalError
        }
    }

    /// What a status without our details means.
    package init(_ code: RPCError.Code) {
        self = ErrorCode.allCases.first { $0.rpcCode == code } ?? ErrorCode.others[code] ?? .internalError
    }

    private static let others: [RPCError.Code: ErrorCode] = [.alreadyExists: .conflict, .outOfRange: .invalid]
}

extension RPCError {
    /// Whether a daemon sent this status, rather than the transport reporting a failure of its own.
    package var isFromDaemon: Bool { CoveyError.sent(self) != nil }

    /// The status of a call that was turned away before it had an effect, and may be repeated after a delay.
    package init(_ error: CoveyError, retryAfter delay: Duration) {
        var status = error.rpcStatus
        status.details.append(.retryInfo(delay: delay))
        self.init(status)
        // The retry policies of gRPC's own clients obey this.
        metadata.addString("\(Int((delay / .milliseconds(1)).rounded(.up)))", forKey: Self.pushback)
    }

    /// That delay; nil for any other status.
    package var retryDelay: Duration? {
        metadata[stringValues: Self.pushback].first { _ in true }.flatMap { UInt32($0) }.map { .milliseconds($0) }
    }

    private static let pushback = "grpc-retry-pushback-ms"
}

extension CoveyError {
    private static let domain = "covey.v1"

    /// The status with which the error travels: `google.rpc.ErrorInfo` for any client, `covey.v1.Error` without loss.
    package var rpcStatus: GoogleRPCStatus {
        var details = [ErrorDetails.errorInfo(reason: code.rawValue, domain: CoveyError.domain)]
        do {
            details.append(.any(try Google_Protobuf_Any(message: Covey_V1_Error(self))))
        } catch {
            // Packing fails for missing required fields only, and proto3 has none: the bare status remains.
        }
        return GoogleRPCStatus(code: code.rpcCode, message: message, details: details)
    }

    /// The error that a status carries: the one that was sent, or for a status of another origin what its code says.
    package init(_ status: RPCError) {
        if let sent = CoveyError.sent(status) {
            self = sent
            return
        }
        let code = ErrorCode(status.code)
        self.init(code, status.message.isEmpty ? "the call failed: \(status.code)" : status.message)
        if let cause = status.cause { causes = [String(describing: cause)] }
    }

    fileprivate static func sent(_ status: RPCError) -> CoveyError? {
        do {
            guard let details = try status.unpackGoogleRPCStatus()?.details else { return nil }
            for case let any? in details.map(\.any) where any.isA(Covey_V1_Error.self) {
                return try CoveyError(Covey_V1_Error(unpackingAny: any))
            }
        } catch {
            // Details that cannot be read, of a newer daemon say, leave the status itself.
        }
        return nil
    }
}
