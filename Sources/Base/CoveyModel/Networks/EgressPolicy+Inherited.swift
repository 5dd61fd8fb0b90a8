extension EgressPolicy {
    /// The policy of its own that a VM needs on other networks, so that it reaches no more than it did by inheritance.
    ///
    /// It is that of the first network, which has the default route. If that one was open, the VM reached everything.
    ///
    /// - Parameters:
    ///   - former: The policies of the networks that it had, in their order.
    ///   - present: Those of the networks that take their places; nil for one that does not exist yet.
    /// - Returns: Nil if the VM can keep inheriting.
    package static func kept(from former: [EgressPolicy], on present: [EgressPolicy?]) -> EgressPolicy? {
        guard let first = former.first, first != .open else { return nil }
        for (old, new) in zip(former, present) where old != .open {
            let policy: EgressPolicy = new ?? .open
            if policy != old, policy != .closed { return first }
        }
        return nil
    }
}

extension NetworkAttachment {
    /// Its network among those of a tenant: the one with its id, else the one that its name means.
    package func resolved(among networks: [Network]) -> Network? {
        networks.first { $0.metadata.id == networkID } ?? networks.first { $0.metadata.name == network }
    }
}
