/// Something that a quota limits.
package enum QuotaItem: String, Sendable, CaseIterable {
    case vms, cpus, memory, disk, images, snapshots, networks, ports, storage, tasks, pools, volumes, services,
        vmsPerNode,
        priority

    /// Whether a tenant's usage of it is a sum over its resources.
    package var isCounted: Bool { self != .vmsPerNode && self != .priority }

    /// Whether it is measured in bytes.
    package var isSize: Bool { self == .memory || self == .disk || self == .storage }

    /// Its option of `covey quota set`, without the dashes.
    package var option: String { self == .vmsPerNode ? "vms-per-node" : rawValue }

    /// An amount of it, for people.
    package func text(_ amount: Int64) -> String { isSize ? ByteCount(amount).rounded : "\(amount)" }
}

/// Limits or usage, by ``QuotaItem``. Items that this version does not know are kept.
package struct Amounts: Hashable, Codable, Sendable, ExpressibleByDictionaryLiteral {
    /// The quota of a new restricted tenant: enough for a team, and a fraction of the address blocks, host ports and
    /// uids that all tenants share.
    package static let defaultQuota: Amounts = [
        .vms: 256, .cpus: 512, .memory: 512 << 30, .disk: 4 << 40, .images: 200, .snapshots: 500, .networks: 16,
        .ports: 256, .storage: 100 << 30, .tasks: 20_000, .pools: 32, .volumes: 256, .services: 64,
    ]

    /// By the items' names.
    package var values: [String: Int64]

    /// Takes amounts by their names.
    package init(_ values: [String: Int64]) { self.values = values }

    package init(dictionaryLiteral pairs: (QuotaItem, Int64)...) {
        values = pairs.reduce(into: [:]) { $0[$1.0.rawValue] = $1.1 }
    }

    package init(from decoder: any Decoder) throws {
        values = try decoder.singleValueContainer().decode([String: Int64].self)
    }

    /// In the order of the names, so that output is stable.
    package func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: Name.self)
        for (name, amount) in values.sorted(by: <) { try container.encode(amount, forKey: Name(stringValue: name)) }
    }

    private struct Name: CodingKey {
        let stringValue: String
        var intValue: Int? { nil }

        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    /// Nil is no limit, or no usage.
    package subscript(item: QuotaItem) -> Int64? {
        get { values[item.rawValue] }
        set { values[item.rawValue] = newValue }
    }

    /// Adds other amounts, or with a sign of -1 subtracts them. Zeros are dropped.
    package mutating func add(_ other: Amounts, sign: Int64 = 1) {
        for (name, amount) in other.values {
            let sum = values[name, default: 0] &+ sign &* amount
            values[name] = sum == 0 ? nil : sum
        }
    }
}

/// A tenant with its quota and its usage.
package struct TenantAccount: Hashable, Codable, Sendable {
    /// What identifies it.
    package struct Identity: Hashable, Codable, Sendable {
        /// Its name.
        package var name: String
        /// When it was created.
        package var createdAt: Timestamp
    }

    /// What an administrator sets.
    package struct Spec: Hashable, Codable, Sendable {
        /// Its limits.
        package var quota: Amounts
        /// What its VMs may reach; nil is everything.
        package var reach: AddressPolicy?
    }

    /// What it has.
    package struct Status: Hashable, Codable, Sendable {
        /// The sum over its resources.
        package var usage: Amounts
    }

    /// What identifies it.
    package var metadata: Identity
    /// What an administrator sets.
    package var spec: Spec
    /// What it has.
    package var status: Status

    /// Puts the parts together.
    package init(name: String, createdAt: Timestamp, quota: Amounts, reach: AddressPolicy? = nil, usage: Amounts) {
        (metadata, spec, status) = (
            Identity(name: name, createdAt: createdAt), Spec(quota: quota, reach: reach), Status(usage: usage)
        )
    }
}
