package import CoveyModel

extension Tenants {
    /// What tenants may reach, as it was read.
    package struct Policies: Sendable {
        fileprivate var known: [String: (revision: Revision, reach: AddressPolicy?)] = [:]
        fileprivate var revision = Revision.zero

        /// Nothing is known.
        package init() {}

        /// Nil is everything.
        package subscript(tenant: String) -> AddressPolicy? { known[tenant]?.reach }

        /// Takes what is newer.
        package mutating func update(with other: Policies) {
            known.merge(other.known) { $0.revision > $1.revision ? $0 : $1 }
        }
    }

    /// The policies of all tenants.
    package func policies() async throws -> Policies {
        let (entries, revision) = try await core.store.list(KeySpace.tenants)
        var policies = Policies()
        policies.revision = revision
        for entry in entries { policies.known[KeySpace.last(entry.key)] = (revision, TenantRecord.read(entry).reach) }
        return policies
    }

    /// The policy of one tenant.
    package func policies(of tenant: String) async throws -> Policies {
        let read = try await core.store.get(all: [KeySpace.tenant(tenant)])
        var policies = Policies()
        policies.known[tenant] = (read.revision, read.entries[0].flatMap { TenantRecord.read($0).reach })
        return policies
    }

    /// Waits until a tenant changes after a listing, or until a time.
    package func waitForChange(after listed: Policies, until time: Duration, clock: StoreClock) async throws {
        try await core.store.changed(KeySpace.tenants, after: listed.revision, until: time, clock: clock)
    }
}
