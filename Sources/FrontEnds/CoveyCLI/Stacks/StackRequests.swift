internal import CoveyModel
internal import CoveyStacks

/// What a stack's fields ask of the daemon. Fields are read before: what they say is valid.
extension StackResource {
    /// The request for a VM, without `args`, `files` and `userData`, which need the image or local files.
    func machineRequest(stack: String) throws(CoveyError) -> MachineRequest {
        var request = MachineRequest(image: "")
        for field in MachineField.all {
            if let value = fields[field.key.name] { field.create(&request, value) }
        }
        request.name = name
        request.labels[Stack.label] = stack
        try request.setHealth(request.imageHealth)
        return request
    }

    var serviceSettings: ServiceSettings {
        var settings = ServiceSettings()
        settings.replicas = number("replicas")
        settings.minReady = text("minReady").flatMap { Duration(text: $0) }
        settings.progressDeadline = text("progressDeadline").flatMap { Duration(text: $0) }
        settings.drainTimeout = text("drainTimeout").flatMap { Duration(text: $0) }
        return settings
    }

    /// The request for a network.
    func networkRequest(stack: String) -> NetworkRequest {
        NetworkRequest(
            name: name, labels: labels(stack), block: text("block").flatMap { AddressBlock($0) },
            block6: text("block6").flatMap { IPv6Choice($0) } ?? .none, mtu: number("mtu"),
            isolated: flag("shared") != true, reachesHost: flag("hostAccess") == true,
            egress: text("egress").flatMap { EgressPolicy($0) } ?? .open)
    }

    /// Its labels with the stack's own.
    func labels(_ stack: String) -> [String: String] {
        var labels = map("labels") ?? [:]
        labels[Stack.label] = stack
        return labels
    }

    /// The size of a volume.
    var size: ByteCount? { text("size").flatMap { ByteCount($0) } }

    func text(_ field: String) -> String? { if case .text(let text)? = fields[field] { text } else { nil } }

    func flag(_ field: String) -> Bool? { if case .flag(let flag)? = fields[field] { flag } else { nil } }

    func number(_ field: String) -> Int? {
        if case .number(let number)? = fields[field] { Int(number) } else { nil }
    }

    func list(_ field: String) -> [String]? { if case .list(let list)? = fields[field] { list } else { nil } }

    func map(_ field: String) -> [String: String]? {
        if case .map(let map)? = fields[field] { map } else { nil }
    }
}

extension StackStep {
    /// What is changed of a service's own settings.
    var changedSettings: ServiceSettings {
        var changed = StackResource(resource.kind, resource.name)
        for difference in differences { changed.fields[difference.field] = difference.to }
        return changed.serviceSettings
    }

    /// What is changed of a machine.
    var machineChange: MachineChange {
        var change = MachineChange()
        for difference in differences {
            MachineField.all.first { $0.key.name == difference.field }?.update(&change, difference.from, difference.to)
        }
        return change
    }

    /// What is changed of a network.
    var networkChange: NetworkChange {
        var change = NetworkChange()
        for difference in differences {
            switch (difference.field, difference.to) {
            case ("mtu", .number(let number)): change.mtu = Int(number)
            case ("shared", .flag(let flag)): change.isolated = !flag
            case ("hostAccess", .flag(let flag)): change.reachesHost = flag
            case ("egress", .text(let text)): change.egress = EgressPolicy(text)
            case _: break
            }
        }
        return change
    }
}
