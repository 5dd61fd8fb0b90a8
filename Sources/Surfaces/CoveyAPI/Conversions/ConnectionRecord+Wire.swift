package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_ConnectionRecord {
    package init(_ model: ConnectionRecord) {
        self.init()
        time = Google_Protobuf_Timestamp(model.time)
        count = model.count
        attempt.kind = model.attempt.kind
        attempt.verdict = model.attempt.verdict.rawValue
        if let name = model.attempt.name { attempt.name = name }
        if let address = model.attempt.address { attempt.address = address.description }
        if let port = model.attempt.port { attempt.port = UInt32(port) }
        if let detail = model.attempt.detail { attempt.detail = detail }
    }
}

extension ConnectionRecord {
    package init(_ message: Covey_V1_ConnectionRecord) throws(CoveyError) {
        let wire = message.attempt
        let attempt = ConnectionAttempt(
            wire.kind, .init(rawValue: wire.verdict) ?? .failed, name: wire.hasName ? wire.name : nil,
            address: IPAddress(wire.address), port: wire.hasPort ? UInt16(exactly: wire.port) : nil,
            detail: wire.hasDetail ? wire.detail : nil)
        self.init(attempt, at: try Timestamp(message.time), count: message.count)
    }
}
