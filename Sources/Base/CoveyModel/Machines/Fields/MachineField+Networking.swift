extension MachineField {
    /// Interfaces, ports and access.
    static let networking: [MachineField] = [
        networks, ports, clusterPorts, egress, isolated, networkLimit, hostname, extraHosts, sshKeys,
    ]

    package static let networks = MachineField(
        "networks", flag: "network", Codecs.networks, example: "front:ip=10.90.0.7",
        about: "Connect to a network: NET[:ip=ADDRESS,ip6=ADDRESS,mac=MAC,alias=NAME].",
        diff: .elsewhere,
        read: { $0.spec.networks }, create: { $0.networks = $1 }, update: { $0.networks = $1.new })

    package static let ports = MachineField(
        "ports", flag: "publish", Codecs.ports, example: "8080:80",
        about: "Publish a port or range: [[BIND:]HOST:]GUEST[/udp]. BIND defaults to loopback, HOST to a free port.",
        diff: .text("ports") { $0.ports.isEmpty ? nil : $0.ports.map(\.description).joined(separator: ",") },
        read: { $0.spec.declaredPorts },
        create: { $0.ports = $1 },
        update: { change, ports in
            let (missing, extra) = (ports.old ?? []).compared(to: ports.new)
            (change.publish, change.unpublish) = (missing, extra.map { HostPort($0) })
        })

    package static let clusterPorts = MachineField(
        "clusterPorts", flag: "cluster-port", Codecs.ports, example: "0.0.0.0:8443:443",
        about: "Publish a port or range on every node: [BIND:]HOST:GUEST[/udp]. BIND defaults to loopback.",
        diff: .text("clusterPorts") {
            $0.clusterPorts.isEmpty ? nil : $0.clusterPorts.map(\.description).joined(separator: ",")
        },
        read: { $0.spec.clusterPorts },
        create: { $0.clusterPorts = $1 },
        update: { ($0.clusterPorts, $0.removedClusterPorts) = ($1.added, $1.removed.map { HostPort($0) }) })

    package static let egress = MachineField(
        "egress", flag: "egress", Codecs.egress, example: "closed",
        about: "Egress policy: open, closed or RULE,… (HOST[:PORT], *.DOMAIN, CIDR[:PORT][/udp], [METHOD] URL).",
        standard: .text("network"), diff: .text("egress") { $0.egress?.description },
        read: { $0.spec.egress.map { EgressChoice.policy($0) } ?? .inherited },
        create: { if case .policy(let policy) = $1 { $0.egress = policy } else { $0.egress = nil } },
        update: { $0.egress = $1.new })

    package static let isolated = MachineField(
        "isolated", flag: "isolated", Codecs.flag, example: "true",
        about: "Block traffic to and from other VMs, also within its networks.",
        read: { $0.spec.runtime?.isolated }, create: { $0.runtimeOptions.isolated = $1 })

    package static let networkLimit = MachineField(
        "networkLimit", flag: "network-limit", Codecs.limit("packets").orNone, example: "10M,burst=1M",
        about: "Rate limit per interface, direction and second: SIZE[,burst=SIZE][,packets=N], or none.",
        standard: .text("none"),
        read: { $0.spec.networkLimit },
        create: { $0.networkLimit = $1 },
        update: { $0.networkLimit = $1.new ?? TrafficLimit() })

    package static let hostname = MachineField(
        "hostname", flag: "hostname", Codecs.string.orUnset, example: "db",
        about: "The guest's host name (default: the VM's name).",
        standard: .unset,
        read: { $0.spec.runtime?.hostname }, create: { $0.runtimeOptions.hostname = $1 })

    package static let extraHosts = MachineField(
        "extraHosts", flag: "add-host", FieldCodec<ExtraHost>.text { ExtraHost($0) }.unordered, example: "db=10.0.0.5",
        about: "Add an entry to /etc/hosts: NAME=ADDRESS or NAME=host-gateway.",
        read: { $0.spec.runtime?.extraHosts }, create: { $0.runtimeOptions.extraHosts = $1 })

    package static let sshKeys = MachineField(
        "sshKeys", flag: "ssh-key", Codecs.string.unordered, example: "team.pub",
        about: "File of additional SSH public keys that may log in.",
        read: { $0.spec.sshKeys }, create: { $0.sshKeys = $1 })
}
