internal import CoveyModel
internal import CoveyNetwork
internal import CoveySystem
internal import Synchronization

/// What the proxy's threads share: the VMs' rules, their connections, and the log that the daemon has yet to take.
final class ProxyState: Sendable {
    static let mostConnectionsPerVM = 1024
    static let mostStreamsPerVM = 1024

    private struct Shared {
        var machines: [MachineID: ProxiedMachine] = [:]
        var owners: [IPAddress: MachineID] = [:]
        var connections: [MachineID: [ObjectIdentifier: Connection]] = [:]
        var streams: [MachineID: Int] = [:]
        var logs: [MachineID: ConnectionLog] = [:]
        var tls: TLSContexts?
        var forwardProxy: ForwardProxy?
    }

    private let shared = Mutex(Shared())

    /// Blocks.
    func handle(_ request: ProxyRequest, ports: ProxyPorts) throws -> ProxyReply {
        if let trust = request.trust {
            let tls = try TLSContexts(roots: trust.roots)
            shared.withLock {
                $0.tls = tls
                $0.forwardProxy = trust.httpProxy
            }
        }
        let affected = shared.withLock { shared in
            let ids = request.removed + request.changed.keys
            for id in ids {
                for address in (shared.machines.removeValue(forKey: id)?.policies ?? [:]).keys {
                    shared.owners[address] = nil
                }
            }
            for (id, machine) in request.changed {
                shared.machines[id] = machine
                for address in machine.policies.keys { shared.owners[address] = id }
            }
            return ids.flatMap { shared.connections[$0, default: [:]].values }
        }
        for connection in affected { connection.rulesChanged() }
        return shared.withLock {
            ProxyReply(
                ports: ports, machines: Set($0.machines.keys), isIdle: $0.connections.isEmpty,
                records: exchange(&$0.logs, with: [:]).mapValues(\.records))
        }
    }

    func machine(at address: IPAddress) -> MachineID? { shared.withLock { $0.owners[address] } }

    func route(of connection: Connection) -> Route? {
        shared.withLock { shared in
            guard let machine = shared.machines[connection.machine], let policy = machine.policies[connection.source]
            else { return nil }
            return Route(
                machine: machine, policy: policy, address: connection.address, port: connection.port,
                entrance: connection.entrance, forwardProxy: shared.forwardProxy)
        }
    }

    func tls() throws -> TLSContexts {
        guard let tls = shared.withLock({ $0.tls }) else {
            throw CoveyError(.unavailable, "the egress proxy has not been configured")
        }
        return tls
    }

    /// Returns false if its VM has too many.
    func add(_ connection: Connection) -> Bool {
        shared.withLock { shared in
            guard shared.connections[connection.machine]?.count ?? 0 < Self.mostConnectionsPerVM else { return false }
            shared.connections[connection.machine, default: [:]][ObjectIdentifier(connection)] = connection
            return true
        }
    }

    func remove(_ connection: Connection) {
        shared.withLock { shared in
            shared.connections[connection.machine]?[ObjectIdentifier(connection)] = nil
            if shared.connections[connection.machine]?.isEmpty == true { shared.connections[connection.machine] = nil }
        }
    }

    /// Returns false if the VM has too many.
    func addStream(of machine: MachineID) -> Bool {
        shared.withLock { shared in
            guard shared.streams[machine] ?? 0 < Self.mostStreamsPerVM else { return false }
            shared.streams[machine, default: 0] += 1
            return true
        }
    }

    func removeStream(of machine: MachineID) {
        shared.withLock { $0.streams[machine] = $0.streams[machine].flatMap { $0 > 1 ? $0 - 1 : nil } }
    }

    func log(_ attempt: ConnectionAttempt, of machine: MachineID) {
        let record = ConnectionRecord(attempt, at: wallClockTime())
        shared.withLock { $0.logs[machine, default: ConnectionLog()].add(record) }
    }
}
