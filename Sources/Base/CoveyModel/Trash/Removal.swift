/// What the removal of a volume or a snapshot may do to its data. A later case allows more.
package enum Disposal: String, Codable, Sendable, CaseIterable, Comparable {
    /// The data goes to the trash. If that cannot keep it, the removal is refused.
    case keep
    /// The data goes to the trash. If that cannot keep it, it is deleted, with an event.
    case keepIfPossible
    /// The data is deleted at once.
    case purge

    /// From the fields of a request.
    package init(purge: Bool, discard: Bool = false) {
        if purge { self = .purge } else { self = discard ? .keepIfPossible : .keep }
    }

    package static func < (left: Disposal, right: Disposal) -> Bool {
        left != right && (left == .keep || right == .purge)
    }
}

/// The last request to remove a volume or a snapshot.
package struct Removal: Hashable, Codable, Sendable {
    /// Why the node has taken the request back.
    package struct Refusal: Hashable, Codable, Sendable {
        package var error: CoveyError
        package var at: Timestamp

        package init(_ error: CoveyError, at: Timestamp) {
            self.error = error
            self.at = at
        }
    }

    package var disposal: Disposal
    package var refusal: Refusal?
    /// The stack that it is removed with, of which a service's or an anonymous volume has no label.
    package var stack: String?

    /// - Parameter pending: A request that is under way, whose consent still holds.
    package init(_ disposal: Disposal, with stack: String? = nil, after pending: Removal? = nil) {
        self.stack = stack ?? pending?.stack
        self.disposal = max(disposal, pending?.disposal ?? .keep)
    }

    package func refused(_ error: CoveyError, at time: Timestamp) -> Removal {
        var removal = self
        removal.refusal = Refusal(error, at: time)
        return removal
    }
}
