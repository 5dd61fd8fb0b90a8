/// The replacement of a cluster's CA. A step begins once every node has acknowledged the one before.
package struct CARotation: Hashable, Codable, Sendable {
    /// What the nodes are to do.
    package enum Step: String, Codable, Sendable {
        /// Trust both CAs.
        case trust
        /// Use certificates of the new CA.
        case sign
        /// Trust only the new CA.
        case retire
    }

    /// The current step.
    package var step = Step.trust
    /// The certificates that were trusted before, in PEM form.
    package var old: String
    /// The new CA's certificate.
    package var new: String
    /// The nodes that have finished the current step.
    package var acknowledged: [NodeID] = []

    /// A rotation at its first step.
    package init(old: String, new: String) {
        self.old = old
        self.new = new
    }

    /// What a node trusts after the current step.
    package var bundle: String { step == .retire ? new : old + new }

    /// The rotation after a node's acknowledgement; nil if it is complete.
    package func acknowledging(_ node: NodeID, of nodes: [NodeID]) -> CARotation? {
        var next = self
        next.acknowledged = Set(acknowledged + [node]).sorted()
        guard Set(nodes).isSubset(of: next.acknowledged) else { return next }
        guard step != .retire else { return nil }
        (next.step, next.acknowledged) = (step == .trust ? .sign : .retire, [])
        return next
    }
}

/// What is needed to revoke a certificate.
package struct IssuedCertificate: Hashable, Codable, Sendable {
    /// Its serial number, most significant byte first.
    package var serial: [UInt8]
    /// When it expires.
    package var expiresAt: Timestamp

    /// Describes a certificate.
    package init(serial: [UInt8], expiresAt: Timestamp) {
        self.serial = serial
        self.expiresAt = expiresAt
    }
}
