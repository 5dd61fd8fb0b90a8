package import CoveyModel

/// What joins a node's networks to those of the other nodes.
package struct Overlay: Hashable, Sendable {
    /// The UDP port of the tunnels. VXLAN's own is left to other software on the host.
    package static let port: UInt16 = 7443

    /// An interface of a VM on another node.
    package struct Remote: Hashable, Sendable {
        /// The network that it is on.
        package var network: NetworkID
        /// Its MAC address.
        package var mac: MACAddress
        /// The address of its node.
        package var node: IPAddress

        /// Puts the parts together.
        package init(network: NetworkID, mac: MACAddress, node: IPAddress) {
            self.network = network
            self.mac = mac
            self.node = node
        }
    }

    /// This node's address.
    package var local: IPAddress
    /// The other nodes' addresses: only they may send tunnel packets, and no VM may reach them.
    package var peers: [IPAddress]
    /// Where frames are sent.
    package var remotes: [Remote]

    /// Creates an overlay.
    package init(local: IPAddress, peers: [IPAddress] = [], remotes: [Remote] = []) {
        self.local = local
        self.peers = peers
        self.remotes = remotes
    }
}
