package import CoveyModel
internal import CoveyNetwork
internal import CoveySystem
internal import Glibc

/// Tests the way from this host to another node. Its methods block for up to three seconds for each packet.
package struct PeerProbe: Sendable {
    private static let patience: Int32 = 1500
    /// The VXLAN and Ethernet headers before a VM's packet.
    private static let framing = 8 + 14

    private let name: String
    private let address: IPAddress

    /// Sends nothing yet.
    package init(node name: String, at address: IPAddress) {
        self.name = name
        self.address = address
    }

    /// Whether these TCP ports and the overlay's UDP port can be reached, and whether packets of an MTU pass.
    package func findings(ports: [UInt16], mtu: Int) -> [Finding] {
        let hasTunnel = passes(64)
        let closed = ports.filter { !connects(to: $0) }.map { "TCP \($0)" } + (hasTunnel ? [] : ["UDP \(Overlay.port)"])
        guard closed.isEmpty else {
            return [
                Finding(
                    "cluster.ports.\(name)", .failure,
                    "node \(name) at \(address) does not answer on \(closed.joined(separator: ", "))",
                    remedy:
                        "check that its daemon runs, and that firewalls allow these ports and ICMP between the nodes")
            ]
        }
        let needed = mtu + Self.framing + 8 + (address.isVersion6 ? 40 : 20)
        return [
            Finding("cluster.ports.\(name)", .pass, "the ports of node \(name) can be reached"),
            passes(mtu)
                ? Finding("cluster.mtu.\(name)", .pass, "VM packets of \(mtu) bytes reach node \(name)")
                : Finding(
                    "cluster.mtu.\(name)", .failure,
                    "VM packets of \(mtu) bytes do not reach node \(name) in one piece",
                    remedy: "give the links between the nodes an MTU of \(needed), or use networks with a smaller --mtu"
                ),
        ]
    }

    /// Whether something accepts a connection on a TCP port.
    package func connects(to port: UInt16) -> Bool {
        guard let socket = try? beginTCP(SocketEndpoint(address, port: port)) else { return false }
        return outcome(of: socket.raw, POLLOUT, within: 2 * Self.patience) == 0
    }

    /// Sends a tunnel packet without VXLAN's flag, which the node's firewall answers with an unusual ICMP error.
    private func passes(_ size: Int) -> Bool {
        guard let socket = try? connectUDP(SocketEndpoint(address, port: Overlay.port)) else { return false }
        let (level, options, answer) =
            address.isVersion6
            ? (IPPROTO_IPV6, [IPV6_MTU_DISCOVER: IPV6_PMTUDISC_DO, IPV6_RECVERR: 1], EHOSTUNREACH)
            : (IPPROTO_IP, [IP_MTU_DISCOVER: IP_PMTUDISC_DO], ENOPROTOOPT)
        for (option, var value) in options {
            guard setsockopt(socket.raw, Int32(level), option, &value, 4) == 0 else { return false }
        }
        let packet = [UInt8](repeating: 0, count: size + Self.framing)
        // Hosts limit their ICMP errors to one a second.
        return (0..<2).contains { _ in
            send(socket.raw, packet, packet.count, 0) >= 0
                && outcome(of: socket.raw, POLLERR, within: Self.patience) == answer
        }
    }

    /// The socket's pending error once it has an event; nil if it has none in time.
    private func outcome(of socket: Int32, _ event: Int32, within milliseconds: Int32) -> Int32? {
        var request = pollfd(fd: socket, events: Int16(event), revents: 0)
        var (error, size): (Int32, socklen_t) = (0, 4)
        guard poll(&request, 1, milliseconds) == 1, getsockopt(socket, SOL_SOCKET, SO_ERROR, &error, &size) == 0
        else { return nil }
        return error
    }
}
