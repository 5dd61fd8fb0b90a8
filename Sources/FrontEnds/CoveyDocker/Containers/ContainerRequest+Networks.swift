internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel

extension ContainerRequest {
    /// The attachments have the client's names or ids of their networks.
    mutating func addNetworks() throws {
        try body.refuse("Domainname", because: "give the full name with --hostname")
        vm.runtimeOptions.hostname = try body.text("Hostname")
        vm.runtimeOptions.extraHosts = try host.texts("ExtraHosts").map { try parsed($0, "ExtraHosts", ExtraHost.init) }
        vm.runtimeOptions.reachesHost = vm.runtimeOptions.extraHosts.contains { $0.address == nil }
        let mode = try body.flag("NetworkDisabled") ? "none" : host.text("NetworkMode") ?? "default"
        guard mode != "host" else {
            throw CoveyError.refusing(
                "NetworkMode=host",
                "a container does not run in the host's kernel; publish ports with -p, and reach the host with "
                    + "--add-host host.docker.internal:host-gateway")
        }
        if mode.hasPrefix("container:") {
            try host.refuse(
                "PortBindings", "Dns", "ExtraHosts", "Links",
                because: "set it on the container whose network this one joins")
            joined.append((\.network, String(mode.trimmingPrefix("container:"))))
        }
        if mode == "none" || mode.hasPrefix("container:") {
            vm.networks = []
            return
        }
        let config = try body.object("NetworkingConfig")
        let (names, endpoints) = try (config.keys("EndpointsConfig"), config.object("EndpointsConfig"))
        let first = mode == "default" && !names.isEmpty && !names.contains(mode) ? [] : [mode]
        var attachments = try (first + names.filter { $0 != mode }).map {
            try NetworkAttachment($0, endpoint: endpoints.object($0))
        }
        if let mac = try body.text("MacAddress") { attachments[0].mac = try parsed(mac, "MacAddress", MACAddress.init) }
        for index in attachments.indices where attachments[index].answer(to: vm.runtimeOptions.hostname) {
            addsHostname = true
        }
        links = try host.texts("Links") + names.flatMap { try endpoints.object($0).texts("Links") }
        for name in names {
            endpointOptions[name] = try endpoints.object(name).pairs("DriverOpts").unlessEmpty
        }
        if !endpointOptions.isEmpty {
            warnings.append("DriverOpts has no effect: there is one network driver; use --sysctl for an interface")
        }
        // Nil also works on a host without networking.
        vm.networks = attachments == [NetworkAttachment(network: "default")] ? nil : attachments
    }

    mutating func addPorts() throws {
        let (bindings, anywhere) = (try host.object("PortBindings"), IPAddress.v4(IPv4Address(bits: 0)))
        func port(_ key: String) throws -> PublishedPort { try parsed("0:\(key)", "PortBindings", PublishedPort.init) }
        for key in try host.keys("PortBindings") {
            for binding in try bindings.objects(key).unlessEmpty ?? [Fields(nil)] {
                var port = try port(key)
                port.bind = try binding.text("HostIp").map { try parsed($0, "HostIp", IPAddress.init) } ?? anywhere
                let number = try binding.text("HostPort") ?? "0"
                guard let hostPort = UInt16(number) else {
                    throw CoveyError.refusing("HostPort=\(number)", "name one port, or none for a free one")
                }
                port.hostPort = hostPort
                vm.ports.append(port)
            }
        }
        try PublishedPort.check(vm.ports)
        for key in try exposedPorts() where try host.flag("PublishAllPorts") && vm.networks != [] {
            var port = try port(key)
            port.bind = anywhere
            if !vm.ports.contains(where: { $0.guestPort == port.guestPort && $0.transport == port.transport }) {
                vm.ports.append(port)
            }
        }
    }

    /// A DNS server needs port 53 for itself, so its container gets no resolver on loopback.
    mutating func addResolver() throws {
        var resolver = ResolverOptions()
        resolver.servers = try host.texts("Dns").map { try parsed($0, "Dns", IPAddress.init) }
        resolver.searchDomains = try host.texts("DnsSearch")
        resolver.options = try host.texts("DnsOptions")
        let hasOwnNetwork = vm.networks?.contains { ![NetworkRoutes.bridge, "default"].contains($0.network) } == true
        let servesDNS = try exposedPorts().contains { $0.hasPrefix("53/") } || vm.ports.contains { $0.guestPort == 53 }
        resolver.onLoopback = hasOwnNetwork && !servesDNS
        if resolver != ResolverOptions() { vm.runtimeOptions.resolver = resolver }
    }

    func exposedPorts() throws -> [String] {
        try Set((image.exposedPorts + body.keys("ExposedPorts")).map { $0.contains("/") ? $0 : "\($0)/tcp" }).sorted()
    }
}

extension NetworkAttachment {
    init(_ network: String, endpoint: Fields) throws {
        self.init(network: network)
        let addresses = try endpoint.object("IPAMConfig")
        try addresses.refuse("LinkLocalIPs", because: "a container has one address of each version on a network")
        address = try addresses.text("IPv4Address").map { try parsed($0, "IPv4Address", IPv4Address.init) }
        address6 = try addresses.text("IPv6Address").map { try parsed($0, "IPv6Address", IPv6Address.init) }
        mac = try endpoint.text("MacAddress").map { try parsed($0, "MacAddress", MACAddress.init) }
        aliases = try endpoint.texts("Aliases")
    }

    /// Makes a container's host name an alias, as Docker does on all networks but its default one. Returns whether it did.
    @discardableResult
    mutating func answer(to hostname: String?) -> Bool {
        guard let hostname, ![NetworkRoutes.bridge, "default"].contains(network), !aliases.contains(hostname),
            aliases.count < 32, DomainName.isValid("\(hostname).vm")
        else { return false }
        aliases.append(hostname)
        return true
    }
}

/// Errors: ``ErrorCode/invalid``, naming the field.
func parsed<Value>(_ text: String, _ field: String, _ parse: (String) -> Value?) throws -> Value {
    guard let value = parse(text) else { throw CoveyError(.invalid, "\"\(text)\" is not valid in \(field)") }
    return value
}
