internal import CoveyModel
internal import CoveyNetwork

/// An element that one interface adds to a set or map of the firewall.
struct FirewallElement: Hashable, Sendable {
    /// One field of a key or a value.
    enum Field: Hashable, Sendable {
        case interface(String)
        case address(IPAddress)
        /// An IPv6 address in a packet's payload, which nft knows only as a number.
        case payload(IPv6Address)
        case mac(MACAddress)
        case transport(TransportProtocol)
        case port(UInt16)

        /// In nft's syntax.
        var text: String {
            switch self {
            case .interface(let name): "\"\(name)\""
            case .address(let address): "\(address)"
            case .payload(let address): "0x\(address.bytes.hexadecimal)"
            case .mac(let address): "\(address)"
            case .transport(let transport): transport.rawValue
            case .port(let port): "\(port)"
            }
        }
    }

    enum Value: Hashable, Sendable {
        case counter(String)
        case goto(chain: String)
        case fields([Field])
    }

    let family: FirewallContents.Family
    let set: String
    let key: [Field]
    /// Nil in a set.
    var value: Value?

    /// In nft's syntax.
    var text: String {
        switch value {
        case nil: Self.text(key)
        case .counter(let name): "\(Self.text(key)) : \"\(name)\""
        case .goto(let chain): "\(Self.text(key)) : goto \(chain)"
        case .fields(let fields): "\(Self.text(key)) : \(Self.text(fields))"
        }
    }

    private static func text(_ fields: [Field]) -> String { fields.map(\.text).joined(separator: " . ") }
}

extension FirewallPlan.Machine {
    /// The name of its counter of denied or forged packets.
    func counter(_ family: FirewallContents.Family) -> String { (family == .routed ? "d" : "f") + number }
}

extension FirewallPlan {
    /// The elements that belong to no tap.
    var taplessElements: Set<FirewallElement> { portElements.union(isolatedSleepers.map(Self.isolation)) }

    private static func isolation(_ address: IPAddress) -> FirewallElement {
        FirewallElement(family: .routed, set: address.isVersion6 ? "isolated6" : "isolated4", key: [.address(address)])
    }

    /// The elements of all published ports. Several ports can lead to one guest port, and share its element.
    var portElements: Set<FirewallElement> {
        Set(
            ports.flatMap { published in
                let (port, target) = (published.port, published.target)
                let version = target.isVersion6 ? "6" : "4"
                let transport = FirewallElement.Field.transport(port.transport)
                let bound: [FirewallElement.Field] = port.isOnEveryAddress ? [] : [.address(port.place)]
                return [
                    FirewallElement(
                        family: .routed, set: (bound.isEmpty ? "any" : "bound") + version,
                        key: bound + [transport, .port(port.hostPort)],
                        value: .fields([.address(target), .port(port.guestPort)])),
                    FirewallElement(
                        family: .routed, set: "published" + version,
                        key: [.address(target), transport, .port(port.guestPort)]),
                ]
            }
                + (clusterPorts?.backends ?? []).map {
                    FirewallElement(
                        family: .routed, set: $0.address.isVersion6 ? "published6" : "published4",
                        key: [.address($0.address), .transport($0.port.transport), .port($0.port.guestPort)])
                }
        ).union(PortRoutes(self).reservations)
    }

    private func hostAccess(of machine: Machine) -> [FirewallElement] {
        guard machine.interface.reachesHost else { return [] }
        return addresses(machine).map {
            FirewallElement(family: .routed, set: $0.isVersion6 ? "to_host6" : "to_host4", key: [.address($0)])
        }
    }

    private func diversion(of machine: Machine) -> [FirewallElement] {
        guard let chain = machine.policy.divertChain else { return [] }
        return addresses(machine).map {
            FirewallElement(
                family: .routed, set: $0.isVersion6 ? "divert6" : "divert4", key: [.address($0)],
                value: .goto(chain: chain))
        }
    }

    private func isolation(of machine: Machine) -> [FirewallElement] {
        guard machine.interface.isIsolated else { return [] }
        return addresses(machine).map(Self.isolation) + [
            FirewallElement(family: .bridged, set: "isolated", key: [.interface(machine.tap)])
        ]
    }

    private func peers(of machine: Machine) -> [FirewallElement] {
        let interface: HostedInterface = machine.interface
        guard machine.filtersPeers, !interface.isIsolated else { return [] }
        let chain: FirewallElement.Value = .goto(
            chain: PeerRules.chain(of: interface.peerPolicy, on: interface.network))
        var elements: [FirewallElement] = [
            FirewallElement(family: .bridged, set: "peers", key: [.interface(machine.tap)], value: chain)
        ]
        for address in addresses(machine) where interface.peerPolicy != nil {
            let version: String = address.isVersion6 ? "6" : "4"
            elements += [
                FirewallElement(family: .bridged, set: "guarded" + version, key: [.address(address)]),
                FirewallElement(family: .routed, set: "peers" + version, key: [.address(address)], value: chain),
            ]
        }
        return elements
    }

    /// An interface's elements, except those of published ports and rate limits.
    func elements(of machine: Machine) -> [FirewallElement] {
        let interface = machine.interface
        let tap = FirewallElement.Field.interface(machine.tap)
        var elements: [FirewallElement] = []
        for address in addresses(machine) {
            let version = address.isVersion6 ? "6" : "4"
            let key: [FirewallElement.Field] = [.interface(machine.bridge), .address(address)]
            elements += [
                FirewallElement(
                    family: .routed, set: "denied" + version, key: key, value: .counter(machine.counter(.routed))),
                FirewallElement(
                    family: .routed, set: "egress" + version, key: key, value: .goto(chain: machine.policy.chain)),
            ]
        }
        var own: [(String, FirewallElement.Field)] = [("own_mac", .mac(interface.mac))]
        for address in [.v6(.linkLocal(interface.mac))] + interface.addresses + machine.formerAddresses {
            switch address {
            case .v4: own.append(("own4", .address(address)))
            case .v6(let six): own += [("own6", .address(address)), ("targets6", .payload(six))]
            }
        }
        if interface.isWatched { own.append((Senders.watchedSet, .mac(interface.mac))) }
        elements += isolation(of: machine) + hostAccess(of: machine) + diversion(of: machine)
        elements += peers(of: machine)
        elements += own.map { FirewallElement(family: .bridged, set: $0, key: [tap, $1]) }
        elements.append(
            FirewallElement(family: .bridged, set: "forgers", key: [tap], value: .counter(machine.counter(.bridged))))
        return elements
    }
}
