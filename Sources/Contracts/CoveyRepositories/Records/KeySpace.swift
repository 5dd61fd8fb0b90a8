internal import CoveyModel

/// The kinds whose resources have a spec and a status.
package enum ResourceKind: String, Sendable, CaseIterable {
    case machine = "vm"
    case image
    case kernel
    case operation
    case volume
    case network
    case snapshot
    case pool
    case task
    case backupStore = "backup-store"
    case secret
    case service
    case stack
}

/// The table of keys, and the only place that knows them: `docs/adr/0003-keys.md`.
///
/// Names and request ids are escaped, so that a part never has a `/`.
enum KeySpace {
    static let format: StoreKey = "meta/format"
    static let incarnation = StoreKey.incarnation
    /// The incarnations before this one, a line each, the newest last.
    static let ancestors: StoreKey = "meta/ancestors"
    static let mostAncestors = 100
    /// There while a store is being filled.
    static let filling: StoreKey = "meta/filling"
    /// There where a store's state was moved elsewhere.
    static let moved: StoreKey = "meta/moved"
    /// What belongs to one store, and goes into no other.
    static let ofOneStore: Set<StoreKey> = [incarnation, ancestors, filling, moved]
    /// Exists once `covey cluster init` has run.
    static let cluster: StoreKey = "meta/cluster"
    /// Exists while the cluster's CA is being replaced.
    static let rotation: StoreKey = "trust/rotation"
    /// The certificates of removed nodes.
    static let revoked: StoreKey = "trust/revoked"
    static let trust: StoreKey = "trust/"
    static let joinTokens: StoreKey = "join/"
    static func joinToken(_ id: String) -> StoreKey { "join/\(escaped(id))" }
    static let tenants: StoreKey = "tenant/"
    static func tenant(_ name: String) -> StoreKey { "tenant/\(escaped(name))" }
    /// What a tenant with a quota uses. It is missing until the first change after the quota was set.
    static func usage(_ tenant: String) -> StoreKey { "usage/\(escaped(tenant))" }
    /// Roles, tokens, grants and the API's CA.
    static let access: StoreKey = "access/"
    /// Rewritten whenever one of those changes.
    static let accessVersion: StoreKey = "access/version"
    static let accessCA: StoreKey = "access/ca"
    /// Those of one tenant, or of all (nil).
    static func access(_ tenant: String?) -> StoreKey { "access/of/\(escaped(tenant ?? "-"))/" }
    static func role(_ role: AccessMetadata) -> StoreKey { "\(access(role.tenant))role/\(escaped(role.name))" }
    static func token(_ token: AccessMetadata) -> StoreKey { "\(access(token.tenant))token/\(escaped(token.name))" }
    static func grant(_ grant: RoleGrant) -> StoreKey {
        "\(access(grant.tenant))grant/\(escaped(grant.role))/\(escaped(grant.subject))"
    }

    /// The images or kernels that every tenant can use.
    static func shared(_ kind: ResourceKind) -> StoreKey { "shared/\(kind.rawValue)/" }
    static func shared<R: StoredResource>(_ id: Identifier<R>) -> StoreKey { "\(shared(R.kind))\(id)" }

    static let nodes: StoreKey = "nodes/"

    static func node(_ node: NodeID) -> StoreKey { "nodes/\(node)" }

    /// The node that has a name.
    static func nodeName(_ name: String) -> StoreKey { "name/node/\(escaped(name))" }
    /// There while a node's daemon runs, with a lease.
    static let presences: StoreKey = "presence/"
    static func presence(_ node: NodeID) -> StoreKey { "presence/\(node)" }

    static func bindings(_ node: NodeID) -> StoreKey { "node/\(node)/vm/" }
    static func binding(_ node: NodeID, _ machine: MachineID) -> StoreKey { "node/\(node)/vm/\(machine)" }

    /// All keys that belong to a node.
    static func ofNode(_ node: NodeID) -> StoreKey { "node/\(node)/" }
    static func epoch(_ node: NodeID) -> StoreKey { "node/\(node)/epoch" }
    static func fenceTerms(_ node: NodeID) -> StoreKey { "node/\(node)/terms" }
    /// Never exists. Deleting it commits a heartbeat through Raft, and needs no space.
    static func heartbeat(_ node: NodeID) -> StoreKey { "node/\(node)/heartbeat" }
    /// Exists from the raise of a lost node's epoch until its daemon adopts the new one.
    static func fenced(_ node: NodeID) -> StoreKey { "fenced/\(node)" }
    static let fencedNodes: StoreKey = "fenced/"
    /// Until when no node is to be fenced.
    static let hold: StoreKey = "meta/hold"
    static func auditHead(_ node: NodeID) -> StoreKey { "node/\(node)/audit" }
    static func credentials(_ node: NodeID) -> StoreKey { "node/\(node)/credentials" }

    static let reservations: StoreKey = "reservation/"
    static func reservations(_ node: NodeID) -> StoreKey { "reservation/\(node)/" }
    static func reservation(_ node: NodeID, _ machine: MachineID) -> StoreKey { "reservation/\(node)/\(machine)" }
    /// The node in a key that ``reservation(_:_:)`` made; nil for another.
    static func reservingNode(_ key: StoreKey) -> NodeID? {
        key.text.split(separator: "/").dropFirst().first.flatMap { NodeID(String($0)) }
    }
    /// Rewritten whenever a VM with a required spread rule gets a node.
    static let spread: StoreKey = "meta/spread"
    /// Rewritten whenever a node's reservations grow.
    static func reserved(_ node: NodeID) -> StoreKey { "node/\(node)/reserved" }

    /// All that waits for the placement controller.
    static let pending: StoreKey = "pending/"
    static let pendingMachines: StoreKey = "pending/vm/"
    static func pending(_ machine: MachineID) -> StoreKey { "pending/vm/\(machine)" }

    /// The unfinished operations of a node, or of the VMs that have none.
    static func operations(_ node: NodeID?) -> StoreKey { node.map { "node/\($0)/op/" } ?? "pending/op/" }
    static func operations(_ node: NodeID?, target: String) -> StoreKey { "\(operations(node))\(escaped(target))/" }
    static func operation(_ spec: OperationSpec, _ id: OperationID) -> StoreKey {
        "\(operations(spec.node, target: spec.targetID))\(id)"
    }

    static func runs(_ node: NodeID) -> StoreKey { "node/\(node)/run/" }
    static func runs(_ node: NodeID, _ machine: MachineID) -> StoreKey { "node/\(node)/run/\(machine)/" }
    static func run(_ node: NodeID, _ machine: MachineID, _ generation: Int64) -> StoreKey {
        "node/\(node)/run/\(machine)/\(padded(generation, 10))"
    }

    static func uids(_ node: NodeID) -> StoreKey { "node/\(node)/uid/" }
    static func uid(_ node: NodeID, _ slot: Int) -> StoreKey { "node/\(node)/uid/\(padded(Int64(slot), 5))" }
    /// The slot of a key that ``uid(_:_:)`` made.
    static func slot(_ key: StoreKey) -> Int? { key.text.split(separator: "/").last.flatMap { Int($0) } }

    static func resources(_ kind: ResourceKind, _ tenant: Tenant?) -> StoreKey {
        tenant.map { "\(kind.rawValue)/\($0)/" } ?? "\(kind.rawValue)/"
    }
    static func resource<R: StoredResource>(_ tenant: String, _ id: Identifier<R>) -> StoreKey {
        "\(R.kind.rawValue)/\(escaped(tenant))/\(id)/"
    }
    static func spec<R: StoredResource>(_ tenant: String, _ id: Identifier<R>) -> StoreKey {
        "\(R.kind.rawValue)/\(escaped(tenant))/\(id)/spec"
    }
    static func status<R: StoredResource>(_ tenant: String, _ id: Identifier<R>) -> StoreKey {
        "\(R.kind.rawValue)/\(escaped(tenant))/\(id)/status"
    }
    static func owners(_ kind: ResourceKind) -> StoreKey { "owner/\(kind.rawValue)/" }
    static func owner<R: StoredResource>(_ id: Identifier<R>) -> StoreKey { "owner/\(R.kind.rawValue)/\(id)" }
    static func names(_ kind: ResourceKind, _ tenant: String? = nil) -> StoreKey {
        tenant.map { "name/\(kind.rawValue)/\(escaped($0))/" } ?? "name/\(kind.rawValue)/"
    }
    static func name(_ kind: ResourceKind, _ tenant: String, _ name: String) -> StoreKey {
        "name/\(kind.rawValue)/\(escaped(tenant))/\(escaped(name))"
    }

    static let endpoints: StoreKey = "endpoint/"
    static func endpoint<Subject>(_ machine: Identifier<Subject>) -> StoreKey { "endpoint/\(machine)" }

    static let blocks: StoreKey = "networks/blocks"
    static func addresses(_ network: NetworkID) -> StoreKey { "addr/\(network)/" }
    static func address(_ network: NetworkID, _ address: IPAddress) -> StoreKey { "addr/\(network)/\(address)" }
    static let rests: StoreKey = "rest/"
    static func rests(_ network: NetworkID) -> StoreKey { "rest/\(network)/" }
    static func rest(_ network: NetworkID, _ address: IPAddress) -> StoreKey { "rest/\(network)/\(address)" }
    static func mac(_ network: NetworkID, _ mac: MACAddress) -> StoreKey { "mac/\(network)/\(mac)" }
    /// The network and the address of a key that ``address(_:_:)`` or ``rest(_:_:)`` made; nil for another.
    static func networkAddress(_ key: StoreKey) -> (network: NetworkID, address: IPAddress)? {
        let parts = key.text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 3, let network = NetworkID(String(parts[1])), let address = IPAddress(String(parts[2]))
        else { return nil }
        return (network, address)
    }

    /// The claims of one port of a node, of one version of the protocol.
    static func ports(_ node: NodeID, _ port: PublishedPort) -> StoreKey {
        let version = if case .v6 = port.bind { "6" } else { "4" }
        return "node/\(node)/port/\(port.transport.rawValue)/\(padded(Int64(port.hostPort), 5))/\(version)/"
    }
    static func port(_ node: NodeID, _ port: PublishedPort) -> StoreKey {
        let place = port.isOnEveryAddress ? "any" : port.place.description
        return "\(ports(node, port))\(place)"
    }
    /// The claim of the port on every address.
    static func portOnEveryAddress(_ node: NodeID, _ port: PublishedPort) -> StoreKey { "\(ports(node, port))any" }
    /// Rewritten whenever a published port is claimed.
    static let publishedPortsVersion: StoreKey = "meta/published-ports"
    /// Rewritten whenever a cluster port is claimed.
    static let clusterPortsVersion: StoreKey = "meta/cluster-ports"
    static let clusterPorts: StoreKey = "cluster-port/"
    static func clusterPortClaim(_ machine: MachineID) -> StoreKey { "cluster-port/claim/\(machine)" }
    static func clusterPortBackend(_ machine: MachineID) -> StoreKey { "cluster-port/backend/\(machine)" }

    /// One key for each node that sends a leaving replica no new connections.
    static let withdrawals: StoreKey = "withdrawn/"
    static func withdrawals(_ machine: MachineID) -> StoreKey { "withdrawn/\(machine)/" }
    static func withdrawal(_ machine: MachineID, _ node: NodeID) -> StoreKey { "withdrawn/\(machine)/\(node)" }
    static func withdrawnMachine(_ key: StoreKey) -> MachineID? {
        key.text.split(separator: "/").dropFirst().first.flatMap { MachineID(String($0)) }
    }
    static func replicas(_ service: ServiceID) -> StoreKey { "service-replica/\(service)/" }
    static func replica(_ service: ServiceID, _ machine: MachineID) -> StoreKey { "\(replicas(service))\(machine)" }

    static let successors: StoreKey = "successor/"
    static func successors(_ tenant: String) -> StoreKey { "successor/\(escaped(tenant))/" }
    static func successor(_ tenant: String, _ name: String) -> StoreKey { "\(successors(tenant))\(escaped(name))" }

    static let allBackupCredentials: StoreKey = "credentials/backup-store/"
    static func backupCredentials(_ store: Identifier<BackupStore>) -> StoreKey { "\(allBackupCredentials)\(store)" }

    /// All that is encrypted with a secret key, and the id of the current key.
    static let vault: StoreKey = "vault/"
    static let secretKey: StoreKey = "vault/key"
    static let secretValues: StoreKey = "vault/value/"
    static let tenantCAs: StoreKey = "vault/ca/"
    /// Nil is the store's.
    static func proxyCA(_ tenant: String?) -> StoreKey { tenant.map { "vault/ca/\($0)" } ?? "vault/proxy-ca" }
    static func proxyCertificate(_ tenant: String) -> StoreKey { "vault/ca-certificate/\(tenant)" }
    static func secretValue(_ secret: Identifier<Secret>) -> StoreKey { "vault/value/\(secret)" }

    static func defaultKernel(_ tenant: String) -> StoreKey { "default/kernel/\(escaped(tenant))" }

    static let alerts: StoreKey = "alert/"
    static func alert(_ id: String) -> StoreKey { "alert/\(escaped(id))" }

    static let requests: StoreKey = "request/"
    static func request(_ tenant: String, _ id: String) -> StoreKey { "request/\(escaped(tenant))/\(escaped(id))" }

    static let allEvents: StoreKey = "event/"
    static func events(_ tenant: Tenant) -> StoreKey { "event/\(escaped(tenant.description))/" }
    static func event(_ tenant: String, _ id: EventID) -> StoreKey { "event/\(escaped(tenant))/\(id)" }
    /// The event of a key that ``event(_:_:)`` made; nil for another.
    static func event(_ key: StoreKey) -> EventID? {
        let parts = key.text.split(separator: "/", omittingEmptySubsequences: false)
        return parts.count == 3 && parts[0] == "event" ? EventID(String(parts[2])) : nil
    }

    /// The last part of a key.
    static func last(_ key: StoreKey) -> String {
        key.text.split(separator: "/", omittingEmptySubsequences: false).last.map(String.init) ?? ""
    }

    /// The tenant and the id in a key that ``spec(_:_:)`` or ``status(_:_:)`` made; nil for another.
    static func resource<R: StoredResource>(_ key: StoreKey, _: R.Type = R.self) -> (
        tenant: String, id: Identifier<R>, isSpec: Bool
    )? {
        let parts = key.text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 4, parts[0] == R.kind.rawValue, let id = Identifier<R>(String(parts[2])),
            parts[3] == "spec" || parts[3] == "status"
        else { return nil }
        return (String(parts[1]), id, parts[3] == "spec")
    }

    /// The machine in a key that ``binding(_:_:)`` made; nil for another.
    static func boundMachine(_ key: StoreKey) -> MachineID? {
        key.text.split(separator: "/").last.flatMap { MachineID(String($0)) }
    }

    static func padded(_ number: Int64, _ width: Int) -> String {
        let text = String(number)
        return String(repeating: "0", count: max(0, width - text.count)) + text
    }

    /// Percent escapes for all but letters, digits and `._-+:@`.
    static func escaped(_ text: String) -> String {
        func isPlain(_ byte: UInt8) -> Bool {
            switch byte {
            case 48...57, 64...90, 97...122, 43, 45, 46, 58, 95: true
            case _: false
            }
        }
        if text.utf8.allSatisfy(isPlain) { return text }
        var escaped = ""
        for byte in text.utf8 {
            if isPlain(byte) {
                escaped.unicodeScalars.append(Unicode.Scalar(byte))
            } else {
                let hex = String(byte, radix: 16, uppercase: true)
                escaped += "%" + (hex.count == 1 ? "0" : "") + hex
            }
        }
        return escaped
    }
}
