internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import HTTPTypes

/// Networks. Docker's `bridge` is Covey's `default`.
enum NetworkRoutes {
    static let bridge = "bridge"
    static let all = [
        Route("GET /networks", list), Route("GET /networks/*", inspect), Route("POST /networks/create", create),
        Route("DELETE /networks/*", delete),
        Route("POST /networks/prune", prune),
        Route("POST /networks/*/connect") { try await change($0, connects: true) },
        Route("POST /networks/*/disconnect") { try await change($0, connects: false) },
    ]

    private static func list(_ call: Call) async throws {
        let filters = try call.filters("name", "id", "label", "driver", "scope", "type")
        let found = try await call.client.networks.list().filter { network in
            try filters.allows(name: network.dockerName) && filters.allows("id", network.metadata.id.docker.hasPrefix)
                && filters.allows(labels: network.metadata.clientLabels, created: network.metadata.createdAt)
                && filters.allows("driver", bridge)
                && filters.allows("scope", "local")
                && filters.allows("type", network.dockerName == bridge ? "builtin" : "custom")
        }
        try await call.reply(found.map(\.json))
    }

    private static func inspect(_ call: Call) async throws {
        let network = try await call.network()
        var members: [String: JSONValue] = [:]
        for container in try await call.containers() where container.machine.isUp {
            guard let attachment = container.machine.spec.networks.first(where: { $0.networkID == network.metadata.id })
            else { continue }
            members[container.id] = .fields([
                "Name": container.name, "EndpointID": container.id, "MacAddress": attachment.mac?.description ?? "",
                "IPv4Address": attachment.address.map { "\($0)/\(network.spec.block.length)" } ?? "",
                "IPv6Address": attachment.address6.map { "\($0)/64" } ?? "",
            ])
        }
        try await call.reply(network.json.with(["Containers": members]))
    }

    private static func create(_ call: Call) async throws {
        let request = try NetworkRequest(await call.body())
        try await call.reply(
            fields: ["Id": call.client.networks.create(request).metadata.id.docker, "Warning": ""], status: .created)
    }

    private static func delete(_ call: Call) async throws {
        let network = try await call.network()
        guard network.dockerName != bridge else {
            throw CoveyError(.denied, "bridge is a pre-defined network and cannot be removed")
        }
        try await call.client.networks.delete("\(network.metadata.id)")
        try await call.done()
    }

    private static func prune(_ call: Call) async throws {
        let filters = try call.filters("label", "label!", "until")
        var deleted: [String] = []
        for metadata in try await call.client.networks.list().map(\.metadata)
        where metadata.isDockers && filters.allows(labels: metadata.clientLabels, created: metadata.createdAt) {
            if try await pruning({ try await call.client.networks.delete("\(metadata.id)") }) {
                deleted.append(metadata.name)
            }
        }
        try await call.reply(fields: ["NetworksDeleted": deleted])
    }

    private static func change(_ call: Call, connects: Bool) async throws {
        let (body, network) = try await (call.body(), call.network())
        let (container, endpoint) = try await (
            call.container(body.text("Container") ?? ""), body.object("EndpointConfig")
        )
        try endpoint.refuse("Links", because: "give the other container an alias")
        // This response has no place for a warning.
        try endpoint.refuse("DriverOpts", because: "there is one network driver, without options")
        guard container.machine.status.allowsNetworkChange(of: container.machine.spec) else {
            throw CoveyError.refusing(
                "changing the networks of container \(container.name) in its present state",
                "stop it first, or name all its networks when you create it")
        }
        let present = container.machine.spec.networks
        let others = present.filter { $0.networkID != network.metadata.id }
        // Docker accepts this for a stopped container, and keeps its settings.
        if connects, others != present, !container.machine.isUp { return try await call.done(.ok) }
        guard (others == present) == connects else {
            throw CoveyError(
                .conflict,
                "container \(container.name) is \(connects ? "already" : "not") connected to the network \(network.dockerName)"
            )
        }
        var change = MachineChange()
        var added = try NetworkAttachment(network.metadata.name, endpoint: endpoint)
        added.answer(to: container.machine.spec.runtime?.hostname)
        change.networks = try await call.resolve(others + (connects ? [added] : []))
        let changed = try await call.client.machines.change(
            container.vm, change, revision: container.machine.metadata.revision
        ).machine
        let applied = try await call.client.machines.wait(changed.metadata.id, within: .seconds(120)) {
            $0.status.phase != .running || $0.status.observedGeneration >= changed.metadata.generation
        }
        if let problem = applied?.status.conditions.first(where: { $0.type == .interfaces }) {
            throw CoveyError(.unavailable, problem.message, remedy: "Covey keeps trying; a restart applies it too")
        }
        try await call.done(.ok)
    }
}

extension NetworkRequest {
    init(_ body: Fields) throws {
        let addresses = try body.object("IPAM")
        try self.init(
            name: body.text("Name") ?? "", labels: body.markedLabels(), block6: body.flag("EnableIPv6") ? .auto : .none,
            egress: body.flag("Internal") ? .closed : .open)
        guard ![NetworkRoutes.bridge, "default", "host", "none"].contains(name) else {
            throw CoveyError(.denied, "\(name) is a pre-defined network and cannot be created")
        }
        try body.refuse("Ingress", "ConfigOnly", because: "use a bridge network")
        for case let kind? in try [body.text("Driver"), body.text("Scope"), addresses.text("Driver")]
        where ![NetworkRoutes.bridge, "default", "local"].contains(kind) {
            throw CoveyError.refusing("\(kind) networks", "use a bridge network, which spans a Covey cluster")
        }
        for (key, value) in try body.pairs("Options") {
            // Covey names its bridges itself, which no container can see.
            if key == "com.docker.network.bridge.name" { continue }
            guard key == "com.docker.network.driver.mtu" else {
                throw CoveyError.refusing("the network option \(key)", "see covey network set")
            }
            mtu = try parsed(value, key) { Int($0) }
        }
        for pool in try addresses.objects("Config") where !pool.given.isEmpty {
            try pool.refuse("IPRange", "AuxiliaryAddresses", because: "give containers fixed addresses with --ip")
            let subnet = try parsed(pool.text("Subnet") ?? "", "Subnet", AddressBlock.init)
            if case .v4 = subnet.address { block = subnet } else { block6 = .block(subnet) }
            let spec = NetworkSpec(block: subnet, block6: subnet)
            if let gateway = try pool.text("Gateway"),
                IPAddress(gateway) != spec.gateway6.map(IPAddress.v6) ?? .v4(spec.gateway)
            {
                throw CoveyError.refusing("Gateway=\(gateway)", "the gateway is the first address of the subnet")
            }
        }
    }
}

extension Network {
    var dockerName: String { metadata.name == "default" ? NetworkRoutes.bridge : metadata.name }

    fileprivate var json: JSONValue {
        var pools = [["Subnet": "\(spec.block)", "Gateway": "\(spec.gateway)"]]
        if let block = spec.block6, let gateway = spec.gateway6 {
            pools.append(["Subnet": "\(block)", "Gateway": "\(gateway)"])
        }
        return .fields([
            "Name": dockerName, "Id": metadata.id.docker, "Created": "\(metadata.createdAt)", "Scope": "local",
            "Driver": NetworkRoutes.bridge,
            "EnableIPv6": spec.block6 != nil, "Internal": spec.egress == .closed, "Attachable": false, "Ingress": false,
            "Labels": metadata.clientLabels,
            "IPAM": JSONValue.fields(["Driver": "default", "Config": pools]), "Containers": JSONValue.object([:]),
            "Options": ["com.docker.network.driver.mtu": "\(spec.mtu)"],
        ])
    }
}

extension Call {
    /// The network with this name or start of an id; by default the one in the path.
    func network(_ given: String? = nil) async throws -> Network {
        let (text, all) = (given ?? name, try await client.networks.list())
        guard
            let found = try all.first(where: { [$0.dockerName, $0.metadata.name].contains(text) })
                ?? all.identified(by: text, \.metadata.id.docker)
        else {
            throw CoveyError(.notFound, "network \(text) not found")
        }
        return found
    }

    /// Attachments with Covey's names. Internal networks go last, as the first has the default route and the published ports.
    func resolve(_ attachments: [NetworkAttachment]) async throws -> [NetworkAttachment] {
        var found: [(attachment: NetworkAttachment, isInternal: Bool)] = []
        for var attachment in attachments {
            let network = try await network(attachment.network)
            attachment.network = network.metadata.name
            // A client may name one network by id and by name.
            found.removeAll { $0.attachment.network == attachment.network }
            found.append((attachment, network.spec.egress == .closed))
        }
        return (found.filter { !$0.isInternal } + found.filter(\.isInternal)).map(\.attachment)
    }
}
