package import CoveyAPI
package import CoveyModel
internal import CoveySystem
internal import GRPCCore
package import HTTPTypes

/// An error as an HTTP response. Source: RFC 9457.
package struct Problem: Error {
    /// The resource of an error about the caller's own credential, as opposed to a registry's.
    package static let credential = ResourceReference("credential", "api")
    package static let mediaType = "application/problem+json"

    package var status: HTTPResponse.Status
    package var error: CoveyError
    package var headers = HTTPFields()

    /// A request that HTTP itself refuses.
    package init(_ status: HTTPResponse.Status, _ message: String, remedy: String? = nil, code: ErrorCode = .invalid) {
        (self.status, error) = (status, CoveyError(code, message, remedy: remedy))
    }

    package init(_ thrown: any Error) {
        if let problem = thrown as? Problem {
            self = problem
            return
        }
        let (rpc, throttled) = (thrown as? RPCError, thrown as? Throttled)
        error = rpc.map { CoveyError($0) } ?? throttled?.error ?? CoveyError.wrapping(thrown)
        status = error.httpStatus
        if status == .tooManyRequests || status == .serviceUnavailable {
            headers[.retryAfter] = "\(((rpc?.retryDelay ?? throttled?.delay)?.components.seconds ?? 0) + 1)"
        }
        if status == .unauthorized {
            headers[.wwwAuthenticate] = "Bearer"
            error.remedy = "send a valid token in the header Authorization: Bearer TOKEN; covey token create makes one"
        }
    }

    package var json: PrintedValue {
        var json: PrintedValue = [
            "status": .integer(Int64(status.code)), "title": .text(status.reasonPhrase),
            "detail": .text(error.message), "code": .text(error.code.rawValue), "retryable": .bool(error.retryable),
        ]
        json["remedy"] = error.remedy.map { .text($0) }
        json["resource"] = error.resource.map { ["kind": .text($0.kind), "name": .text($0.name)] }
        json["causes"] = error.causes.isEmpty ? nil : .list(error.causes.map { .text($0) })
        return json
    }
}

extension CoveyError {
    /// The one mapping to HTTP's status codes.
    fileprivate var httpStatus: HTTPResponse.Status {
        switch code {
        case .invalid: .badRequest
        case .notFound: .notFound
        case .conflict, .cancelled: .conflict
        case .denied: .forbidden
        case .unauthenticated: resource == Problem.credential ? .unauthorized : .unprocessableContent
        // Clients repeat a 429 by themselves, which is no help against a quota or a full disk.
        case .exhausted: retryable ? .tooManyRequests : .conflict
        case .unsupported, .failure: .unprocessableContent
        case .unavailable, .outcomeUnknown: .serviceUnavailable
        case .deadline: .gatewayTimeout
        case .corrupt, .internalError: .internalServerError
        }
    }
}
