internal import CoveyModel
internal import CoveySystem

extension Examination {
    /// What networks need.
    var network: [Finding] {
        guard root.hasNetworks else {
            return [Finding("network.mode", .pass, "networking is disabled in the configuration")]
        }
        var findings = [Self.tap(host), sockets, forwarding]
        findings += firewall + [listener].compactMap(\.self) + overlaps
        return findings
    }

    /// Whether interfaces for machines can be made.
    static func tap(_ host: HostView) -> Finding {
        let check = "network.tun"
        guard let device = host.resolved("/dev/net/tun") else {
            return Finding(
                check, .failure, "/dev/net/tun is missing: VMs cannot have network interfaces", remedy: "modprobe tun",
                repair: .loadModule("tun"))
        }
        guard case .characters(major: 10, minor: 200) = device.kind else {
            return Finding(
                check, .failure, "/dev/net/tun is not a TUN device",
                remedy: "rm /dev/net/tun && modprobe tun")
        }
        return Finding(check, .pass, "/dev/net/tun is available")
    }

    /// The kernel's families, as `/proc/net/protocols` lists them.
    private var sockets: Finding {
        let protocols = (host.text("/proc/net/protocols") ?? "").split(separator: "\n").map { $0.prefix { $0 != " " } }
        guard protocols.contains("NETLINK") else {
            return Finding("network.netlink", .failure, "this kernel has no netlink", remedy: "boot another kernel")
        }
        return protocols.contains("TCPv6")
            ? Finding("network.ipv6", .pass, "the kernel has IPv4 and IPv6")
            : Finding(
                "network.ipv6", .warning, "this kernel has no IPv6: VMs get IPv4 only",
                remedy: "boot without ipv6.disable=1 if VMs need IPv6")
    }

    /// The daemon turns it on with its first network; another program may have turned it off again.
    private var forwarding: Finding {
        let (check, path) = ("network.forwarding", "/proc/sys/net/ipv4/ip_forward")
        let value = host.text(path)?.prefix { $0 != "\n" }
        guard let value else {
            return Finding(check, .failure, "\(path) cannot be read", remedy: "mount proc")
        }
        if value == "1" { return Finding(check, .pass, "IP forwarding is enabled") }
        guard host.user != 0 || host.isWritable(path) else {
            return Finding(
                check, .failure, "IP forwarding is disabled, and \(path) is not writable",
                remedy: "mount /proc/sys writable for the daemon, or set net.ipv4.ip_forward=1 outside")
        }
        // Not /sys, which shows the network that it was mounted in.
        let links = (host.text("/proc/net/dev") ?? "").split(separator: "\n").map { line in
            line.drop { $0 == " " }.prefix { $0 != ":" }
        }
        let bridges = links.filter { link in root.instance.map { link.hasPrefix("b\($0)") } ?? false }
        guard bridges.isEmpty else {
            return Finding(
                check, .failure, "IP forwarding is disabled: VMs cannot reach external networks",
                remedy: "sysctl net.ipv4.ip_forward=1; check which software disabled it",
                repair: .setKernelSetting("net.ipv4.ip_forward", "1"))
        }
        return Finding(check, .pass, "IP forwarding is disabled; the first network enables it")
    }

    /// Whether the kernel takes firewall rules, and whether packets within a bridge pass rules of others that know
    /// nothing of it; only root can see that.
    private var firewall: [Finding] {
        guard host.user == 0, let path = host.program("nft"), let output = host.output(path, ["list", "tables"])
        else { return [] }
        let lines = output.text.split(separator: "\n")
        guard output.isSuccess else {
            return [
                Finding(
                    "network.nftables", .failure,
                    "the kernel rejects nftables rules: \(lines.first ?? "no reason reported")",
                    remedy: "modprobe nf_tables", repair: .loadModule("nf_tables"))
            ]
        }
        // `table ip filter`
        let tables = lines.map { $0.split(separator: " ") }.filter { $0.count > 2 && !$0[2].hasPrefix("covey-") }
        let legacy = host.text("/proc/net/ip_tables_names")?.split(separator: "\n").contains("filter") ?? false
        return [
            Finding("network.nftables", .pass, "the kernel supports nftables"),
            bridgedPackets(hasRules: legacy || tables.contains { ["ip", "ip6", "inet"].contains($0[1]) }),
        ]
    }

    private func bridgedPackets(hasRules: Bool) -> Finding {
        let check = "network.bridge-netfilter"
        let names = ["iptables", "ip6tables"].map { "bridge-nf-call-\($0)" }
        let on = names.filter { host.text("/proc/sys/net/bridge/\($0)")?.hasPrefix("1") ?? false }
        guard !on.isEmpty, hasRules else {
            return Finding(check, .pass, "bridged packets bypass the host's other firewall rules")
        }
        return Finding(
            check, .warning,
            "bridged packets pass through the host's other firewall rules, which may drop traffic between VMs",
            remedy: on.map { "sysctl net.bridge.\($0)=0" }.joined(separator: "; ")
                + ", unless other software needs it")
    }

    /// Whether another program answers where machines' names are asked for. A daemon that runs does so itself.
    private var listener: Finding? {
        guard let names = root.names, !root.daemonAnswers else { return nil }
        let check = "network.names"
        let place = "\(names.address) port \(names.port)"
        let isHeld = ["udp", "tcp"].contains { kind in
            SocketList(host.text("/proc/net/\(kind)") ?? "").holds(names.address, names.port)
        }
        return isHeld
            ? Finding(
                check, .failure, "another process uses \(place), the DNS address for VM names",
                remedy: "stop it (ss -lunp 'sport = :\(names.port)'), or set network.names")
            : Finding(check, .pass, "\(place) is free for DNS")
    }

    /// Networks whose addresses the host has a route to elsewhere.
    private var overlaps: [Finding] {
        guard !root.blocks.isEmpty else { return [] }
        let routes = RouteList(host.text("/proc/net/route") ?? "").routes.filter { route in
            route.block.length > 0 && !(root.instance.map { route.link.hasPrefix("b\($0)") } ?? false)
        }
        return root.blocks.sorted { $0.key < $1.key }.map { name, block in
            let check = "network.block.\(name)"
            // The bridge's route wins over a wider one, and hides no neighbour if that leads through a gateway or a VPN.
            let conflicts: [RouteList.Route] = routes.filter { route in
                let isRemote: Bool = route.hasGateway || route.block.length == 1
                return route.block.overlaps(block) && !(isRemote && route.block.length < block.length)
            }
            guard let route = conflicts.first else {
                return Finding(check, .pass, "no host route conflicts with network \(name), \(block)")
            }
            return Finding(
                check, .warning,
                "network \(name) (\(block)) conflicts with the host's route to \(route.block) via \(route.link)",
                remedy: "create a network with another --block, or remove the route")
        }
    }
}

/// Local addresses of sockets, as `/proc/net/udp` and its sisters list them for IPv4. Source: proc_pid_net(5).
private struct SocketList {
    private var places: [(bits: UInt32, port: UInt16)] = []

    init(_ text: String) {
        for line in text.split(separator: "\n").dropFirst() {
            let fields = line.split(separator: " ")
            guard fields.count > 3 else { continue }
            let parts = fields[1].split(separator: ":")
            guard parts.count == 2, let word = UInt32(parts[0], radix: 16), let port = UInt16(parts[1], radix: 16)
            else { continue }
            places.append((UInt32(bigEndian: word), port))
        }
    }

    func holds(_ address: IPAddress, _ port: UInt16) -> Bool {
        guard case .v4(let four) = address else { return false }
        return places.contains { $0.port == port && ($0.bits == four.bits || $0.bits == 0) }
    }
}

/// Routes, as `/proc/net/route` lists them. Source: proc_pid_net(5).
private struct RouteList {
    struct Route {
        let link: String
        let block: AddressBlock
        let hasGateway: Bool
    }

    var routes: [Route] = []

    init(_ text: String) {
        for line in text.split(separator: "\n").dropFirst() {
            let fields = line.split { $0 == "\t" || $0 == " " }
            guard fields.count > 7, let target = UInt32(fields[1], radix: 16), let mask = UInt32(fields[7], radix: 16),
                let block = AddressBlock(
                    .v4(IPv4Address(bits: UInt32(bigEndian: target))), length: mask.nonzeroBitCount)
            else { continue }
            routes.append(Route(link: String(fields[0]), block: block, hasGateway: fields[2] != "00000000"))
        }
    }
}
