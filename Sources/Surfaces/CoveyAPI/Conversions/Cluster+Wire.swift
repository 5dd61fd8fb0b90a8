package import CoveyModel
internal import SwiftProtobuf

extension ClusterStatus.State: WireEnumeration {
    package var wire: Covey_V1_MembershipState {
        switch self {
        case .standalone: .standalone
        case .changing: .changing
        case .member: .member
        }
    }
}

extension Covey_V1_ClusterStatus {
    /// The message of a status.
    package init(_ model: ClusterStatus) {
        self.init()
        state = model.state.wire
        if let text = model.id { id = text }
        if let text = model.store { store = text }
        nodes = model.nodes.map { Covey_V1_Node($0) }
        warnings = model.warnings
        rotatingCa = model.rotatingCA
        if let error = model.lastError { lastError = Covey_V1_Error(error) }
    }
}

extension ClusterStatus {
    /// The value of a message.
    package init(_ message: Covey_V1_ClusterStatus) throws(CoveyError) {
        self.init(state: try State(wire: message.state, "state"))
        if message.hasID { id = message.id }
        if message.hasStore { store = message.store }
        nodes = try message.nodes.converted { node throws(CoveyError) in try Node(node) }
        warnings = message.warnings
        rotatingCA = message.rotatingCa
        if message.hasLastError { lastError = try CoveyError(message.lastError) }
    }
}

extension Covey_V1_JoinToken {
    /// The message of a token.
    package init(_ model: JoinToken) {
        self.init()
        id = model.id
        expiresAt = Google_Protobuf_Timestamp(model.expiresAt)
        usesLeft = Int64(model.usesLeft)
    }
}

extension JoinToken {
    /// The value of a message.
    package init(_ message: Covey_V1_JoinToken) throws(CoveyError) {
        self.init(
            id: message.id, expiresAt: try Timestamp(message.expiresAt),
            usesLeft: try Int(wire: message.usesLeft, "uses_left"))
    }
}
