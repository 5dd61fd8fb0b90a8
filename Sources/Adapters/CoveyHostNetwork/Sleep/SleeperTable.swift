internal import CoveyModel
internal import CoveyNetwork

/// The sleeping VMs of one network, and the frames that wait for them. A value without I/O.
struct SleeperTable {
    enum Reaction: Equatable {
        case reply([UInt8])
        case wake(WakeRequest)
    }

    /// Beyond these, frames are dropped, and their senders repeat them.
    private static let mostFramesEach = 512
    private static let mostBytes = 4 << 20

    private struct Sleeper {
        let key: InterfaceKey
        let mac: MACAddress
        let isIsolated: Bool
    }

    private var byAddress: [IPAddress: Sleeper] = [:]
    /// The MAC addresses of frames that a host has routed.
    private var routers: Set<MACAddress> = []
    private var held: [InterfaceKey: [[UInt8]]] = [:]
    private var heldBytes = 0

    /// Replaces the sleepers. Returns the frames of those that have left.
    mutating func update(_ interfaces: [HostedInterface], on network: NetworkSpec, routers: Set<MACAddress>)
        -> [InterfaceKey: [[UInt8]]]
    {
        self.routers = routers
        byAddress = [:]
        for interface in interfaces {
            let sleeper = Sleeper(key: interface.key, mac: interface.mac, isIsolated: interface.isIsolated)
            for address in interface.addresses + interface.formerAddresses(on: network) { byAddress[address] = sleeper }
        }
        let keys = Set(interfaces.map(\.key))
        let released = held.filter { !keys.contains($0.key) }
        held = held.filter { keys.contains($0.key) }
        heldBytes = held.values.joined().reduce(0) { $0 + $1.count }
        return released
    }

    mutating func take(_ frame: EthernetFrame) -> Reaction? {
        let sender: TrafficSender = routers.contains(frame.source) ? .routed : .neighbour(frame.source)
        switch frame.content {
        case .question(let address): return sleeper(at: address, for: sender).map { .reply(frame.answer($0.mac)) }
        case .connection(let address):
            guard let sleeper = sleeper(at: address, for: sender), sleeper.mac == frame.destination else { return nil }
            if held[sleeper.key, default: []].count < Self.mostFramesEach, heldBytes < Self.mostBytes {
                held[sleeper.key, default: []].append(frame.bytes)
                heldBytes += frame.bytes.count
            }
            return .wake(WakeRequest(machine: sleeper.key.machine, sender: sender))
        case .other: return nil
        }
    }

    private func sleeper(at address: IPAddress, for sender: TrafficSender) -> Sleeper? {
        byAddress[address].flatMap { $0.isIsolated && sender != .routed ? nil : $0 }
    }
}

extension HostedInterface {
    var addresses: [IPAddress] { [.v4(address)] + (address6.map { [.v6($0)] } ?? []) }

    /// See ``NetworkSpec/formerAddresses(of:)``.
    func formerAddresses(on network: NetworkSpec) -> [IPAddress] {
        addresses.flatMap(network.formerAddresses).map(\.address)
    }
}
