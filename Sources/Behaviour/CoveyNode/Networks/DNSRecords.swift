internal import CoveyModel
internal import CoveyNetwork

/// The interfaces of a node's VMs, and which of them the DNS server has yet to be given.
struct DNSRecords {
    enum Update {
        case all(NameState)
        case changes(old: [HostedInterface], new: [HostedInterface])
    }

    private var local: [MachineID: [HostedInterface]] = [:]
    /// What the server has of the VMs that have changed since the last update.
    private var outdated: [MachineID: [HostedInterface]] = [:]
    /// The networks and the other nodes' interfaces, as the server has them.
    private var rest: NameState?

    mutating func set(_ interfaces: [HostedInterface]?, of id: MachineID) {
        guard local[id] != interfaces else { return }
        outdated[id] = outdated[id] ?? local[id] ?? []
        local[id] = interfaces
    }

    /// Makes the next update a full one, with which the server also repairs its listeners.
    mutating func reset() { rest = nil }

    mutating func takeUpdate(networks: [HostedNetwork], remote: [HostedInterface], services: [MachineID: String])
        -> Update
    {
        var current = NameState(networks: networks, interfaces: remote)
        current.services = services
        defer { (rest, outdated) = (current, [:]) }
        // A VM that migrates has the same keys on two nodes.
        guard current == rest, !remote.contains(where: { outdated[$0.key.machine] != nil }) else {
            var all = current
            all.interfaces = local.sorted { $0.key < $1.key }.flatMap(\.value) + remote
            return .all(all)
        }
        return .changes(old: outdated.flatMap(\.value), new: outdated.keys.flatMap { local[$0] ?? [] })
    }
}

extension HostedInterface {
    /// As DNS knows it while its VM is stopped, so that an alias leads only to VMs that run.
    var withoutAliases: HostedInterface {
        var interface = self
        interface.aliases = []
        return interface
    }
}
