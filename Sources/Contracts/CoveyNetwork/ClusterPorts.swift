package import CoveyModel

/// The cluster ports that a node forwards.
package struct ClusterPorts: Hashable, Sendable {
    /// The source addresses of the connections that a node forwards. They are on no link, and no network can use them.
    package struct Relay: Hashable, Sendable {
        /// In 240.0.0.0/5.
        package let address: IPv4Address
        /// In fd63:6f76:6579::/64.
        package let address6: IPv6Address
        /// The MAC address of its frames in the tunnels.
        package let mac: MACAddress

        /// Derived from the random part of the node's id.
        package init(_ node: NodeID) {
            address = IPv4Address(bits: 0xF000_0000 | UInt32(node.low & 0x7FF_FFFF))
            address6 = IPv6Address(high: 0xFD63_6F76_6579_0000, low: node.low)
            mac = MACAddress(bits: 0x0A << 40 | node.low & 0xFF_FFFF_FFFF)
        }
    }

    /// One cluster port of one VM.
    package struct Backend: Hashable, Sendable {
        /// The port.
        package var port: PublishedPort
        /// The VM's network.
        package var network: NetworkID
        /// The VM's MAC address.
        package var mac: MACAddress
        /// The VM's address, of the port's IP version.
        package var address: IPAddress
        /// Whether it gets new connections. Open TCP connections are forwarded regardless.
        package var isSelected: Bool
        /// Whether the VM has given up the port, and is listed only for its open connections.
        package var isDraining = false

        /// Puts the parts together.
        package init(port: PublishedPort, network: NetworkID, mac: MACAddress, address: IPAddress, isSelected: Bool) {
            self.port = port
            self.network = network
            self.mac = mac
            self.address = address
            self.isSelected = isSelected
        }
    }

    /// This node.
    package var relay: Relay
    /// The other nodes, with their addresses.
    package var peers: [Relay: IPAddress]
    /// Those with the same address, host port and protocol share a port.
    package var backends: [Backend]

    /// Puts the parts together.
    package init(relay: Relay, peers: [Relay: IPAddress] = [:], backends: [Backend]) {
        self.relay = relay
        self.peers = peers
        self.backends = backends
    }

    /// The networks of the backends, which every node needs a bridge and a tunnel for.
    package var networks: Set<NetworkID> { Set(backends.map(\.network)) }

    /// The forwarding entries by which replies return to the other nodes.
    package var remotes: [Overlay.Remote] {
        networks.sorted().flatMap { network in
            peers.sorted { $0.key.mac.bits < $1.key.mac.bits }.map {
                Overlay.Remote(network: network, mac: $0.key.mac, node: $0.value)
            }
        }
    }
}
