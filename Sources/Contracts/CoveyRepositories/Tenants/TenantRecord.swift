internal import CoveyModel

/// What stands under a tenant's key.
struct TenantRecord: Codable, Hashable, Sendable {
    var createdAt: Timestamp
    var quota: Amounts = [:]
    /// Nil until an administrator has decided; its VMs reach everything then.
    var reach: AddressPolicy?

    /// An unreadable record lets nothing grow and restricts the tenant, but does not keep anything from being deleted.
    static func read(_ entry: StoreEntry) -> TenantRecord {
        (try? format.decode(entry.value))
            ?? TenantRecord(
                createdAt: Timestamp(milliseconds: 0),
                quota: Amounts(QuotaItem.allCases.filter(\.isCounted).reduce(into: [:]) { $0[$1.rawValue] = 0 }),
                reach: AddressPolicy())
    }

    static let format = RecordFormat<TenantRecord>("tenant")
    static let usageFormat = RecordFormat<Amounts>("tenant.usage")
}

/// A key of a resource whose value counts against its tenant's quota.
struct ChargedKey: Sendable {
    /// What one value of such a key uses.
    struct Charge {
        var amounts: Amounts = [:]
        /// Of a VM.
        var node: NodeID?
        var priority = 0
        /// Whether it will take storage whose size is not known yet.
        var awaitsStorage = false
        /// Whether its storage is given up if the quota refuses it. A finished task or snapshot has to be recorded.
        var isStorageRefusable = false
    }

    let key: StoreKey
    let tenant: String
    private let kind: ResourceKind
    private let isSpec: Bool

    /// Nil for any other key.
    init?(_ key: StoreKey) {
        let parts = key.text.utf8.split(separator: UInt8(ascii: "/")).map { String(decoding: $0, as: UTF8.self) }
        guard parts.count == 4, let kind = ResourceKind(rawValue: parts[0]), kind != .operation,
            parts[3] == "spec" || parts[3] == "status" && [.image, .kernel, .snapshot, .task].contains(kind)
        else { return nil }
        (self.key, self.kind, tenant, isSpec) = (key, kind, parts[1], parts[3] == "spec")
    }

    /// A missing or unreadable value uses nothing, so that it can always be deleted.
    func charge(_ value: [UInt8]?) -> Charge { value.flatMap { try? decode($0) } ?? Charge() }

    private func decode(_ value: [UInt8]) throws -> Charge {
        func stored(_ sizes: [ByteCount?], isRefusable: Bool = false) -> Charge {
            Charge(amounts: [.storage: sizes.reduce(0) { $0 + ($1?.bytes ?? 0) }], isStorageRefusable: isRefusable)
        }
        switch (kind, isSpec) {
        case (.machine, _):
            let record = try VirtualMachine.specFormat.decode(value)
            var charge = Charge(record.spec)
            charge.node = record.node
            return charge
        case (.volume, _):
            return Charge(amounts: [.volumes: 1, .disk: try Volume.specFormat.decode(value).spec.size.bytes])
        case (.task, true): return Charge(amounts: [.tasks: 1])
        case (.task, false):
            return stored(
                try BatchTask.statusFormat.decode(value).attempts.flatMap { $0.result?.files ?? [] }.map(\.size))
        case (.network, _): return Charge(amounts: [.networks: 1])
        case (.service, _): return Charge(amounts: [.services: 1])
        case (.pool, _): return Charge(amounts: [.pools: 1])
        case (.image, true), (.kernel, true): return Charge(amounts: [.images: 1], awaitsStorage: true)
        case (.snapshot, true): return Charge(amounts: [.snapshots: 1], awaitsStorage: true)
        case (.image, false): return stored([try Image.statusFormat.decode(value).allocated], isRefusable: true)
        case (.kernel, false): return stored([try Kernel.statusFormat.decode(value).allocated], isRefusable: true)
        case (.snapshot, false):
            // A pending snapshot with a size is an import or a replica.
            let status = try Snapshot.statusFormat.decode(value)
            let volumes: [ByteCount?] = status.volumes.map(\.allocated)
            return stored([status.memory, status.disk] + volumes, isRefusable: status.state == .pending)
        case (.operation, _), (.backupStore, _), (.secret, _), (.stack, _): return Charge()
        }
    }
}

extension ChargedKey.Charge {
    /// What a VM uses.
    init(_ spec: MachineSpec) {
        let disk = Resources(spec, isRunning: false).disk.bytes
        self.init(
            amounts: [
                .vms: 1, .cpus: Int64(spec.cpus), .memory: spec.memory.bytes, .disk: disk,
                .ports: Int64(spec.hostPorts.count),
            ], priority: spec.placement?.priority ?? 0, awaitsStorage: spec.task?.collect.isEmpty == false)
    }
}

extension Store {
    /// A tenant's usage, from its records.
    func recount(_ tenant: String) async throws -> Amounts {
        var usage: Amounts = [:]
        for kind in ResourceKind.allCases where kind != .operation {
            for entry in try await list(KeySpace.resources(kind, try Tenant(tenant))).entries {
                if let key = ChargedKey(entry.key) { usage.add(key.charge(entry.value).amounts) }
            }
        }
        return usage
    }
}
