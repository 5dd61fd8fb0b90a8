internal import CoveyModel
internal import CoveyNetwork

/// An element that one interface adds to a set or map of the firewall.
struct FirewallElement: Hashable, Sendable {
    let family: FirewallContents.Family
    let set: String
    let key: String
    /// Nil in a set.
    var value: String?

    /// In nft's syntax.
    var text: String { value.map { "\(key) : \($0)" } ?? key }
}

extension FirewallPlan.Machine {
    /// The name of its counter of denied or forged packets.
    func counter(_ family: FirewallContents.Family) -> String { (family == .routed ? "d" : "f") + number }
}

extension FirewallPlan {
    /// The elements of all published ports. Several ports can lead to one guest port, and share its element.
    var portElements: Set<FirewallElement> {
        Set(
            ports.flatMap { published in
                let (port, target) = (published.port, published.target)
                let (version, wildcard) = target.isVersion6 ? ("6", "::") : ("4", "0.0.0.0")
                let (bind, transport) = (port.bind?.description ?? "127.0.0.1", port.transport.rawValue)
                let (set, address) = bind == wildcard ? ("any", "") : ("bound", "\(bind) . ")
                return [
                    FirewallElement(
                        family: .routed, set: set + version, key: "\(address)\(transport) . \(port.hostPort)",
                        value: "\(target) . \(port.guestPort)"),
                    FirewallElement(
                        family: .routed, set: "published" + version,
                        key: "\(target) . \(transport) . \(port.guestPort)"),
                ]
            }
                + (clusterPorts?.backends ?? []).map {
                    FirewallElement(
                        family: .routed, set: $0.address.isVersion6 ? "published6" : "published4",
                        key: "\($0.address) . \($0.port.transport.rawValue) . \($0.port.guestPort)")
                }
        ).union(PortRoutes(self).reservations)
    }

    private func hostAccess(of machine: Machine) -> [FirewallElement] {
        guard machine.interface.reachesHost else { return [] }
        return addresses(machine).map {
            FirewallElement(family: .routed, set: $0.isVersion6 ? "to_host6" : "to_host4", key: "\($0)")
        }
    }

    private func diversion(of machine: Machine) -> [FirewallElement] {
        guard let chain = machine.policy.divertChain else { return [] }
        return addresses(machine).map {
            FirewallElement(
                family: .routed, set: $0.isVersion6 ? "divert6" : "divert4", key: "\($0)", value: "goto \(chain)")
        }
    }

    private func isolation(of machine: Machine) -> [FirewallElement] {
        guard machine.interface.isIsolated else { return [] }
        return addresses(machine).map {
            FirewallElement(family: .routed, set: $0.isVersion6 ? "isolated6" : "isolated4", key: "\($0)")
        } + [FirewallElement(family: .bridged, set: "isolated", key: "\"\(machine.tap)\"")]
    }

    /// An interface's elements, except those of published ports and rate limits.
    func elements(of machine: Machine) -> [FirewallElement] {
        let (interface, tap) = (machine.interface, "\"\(machine.tap)\"")
        let routed = addresses(machine).flatMap { address in
            let (version, key) = (address.isVersion6 ? "6" : "4", "\"\(machine.bridge)\" . \(address)")
            return [("denied", "\"\(machine.counter(.routed))\""), ("egress", "goto \(machine.policy.chain)")].map {
                FirewallElement(family: .routed, set: $0 + version, key: key, value: $1)
            }
        }
        var own = [("own_mac", "\(interface.mac)"), ("own4", "\(interface.address)")]
        for case let address? in [IPv6Address.linkLocal(interface.mac), interface.address6] {
            own += [("own6", "\(address)"), ("targets6", "0x\(address.bytes.hexadecimal)")]
        }
        return routed + isolation(of: machine) + hostAccess(of: machine) + diversion(of: machine)
            + own.map { FirewallElement(family: .bridged, set: $0, key: "\(tap) . \($1)") } + [
                FirewallElement(family: .bridged, set: "forgers", key: tap, value: "\"\(machine.counter(.bridged))\"")
            ]
    }
}
