internal import CoveyAPI
internal import CoveyModel
internal import CoveyStacks

/// What a stack's fields ask of the daemon. Fields are read before: what they say is valid.
extension StackResource {
    /// The request for a machine.
    func machineRequest(stack: String) -> MachineRequest {
        var request = MachineRequest(image: text("image") ?? "")
        request.name = name
        request.labels = labels(stack)
        request.kernel = text("kernel")
        request.cpus = number("cpus")
        request.memory = text("memory").flatMap { ByteCount($0) }
        request.disk = text("disk").flatMap { ByteCount($0) }
        request.volumes = (list("volumes") ?? []).compactMap { VolumeMount($0) }
        request.scratch = text("scratch").flatMap { ScratchDisk($0) }
        request.shares = (list("shares") ?? []).compactMap { SharedFolder($0) }
        if let command = list("command"), !command.isEmpty { request.program = Program(arguments: command) }
        request.networks = list("networks")?.compactMap { NetworkAttachment($0) }
        request.ports = (list("ports") ?? []).compactMap { PublishedPort($0) }
        if case .policy(let policy)? = text("egress").flatMap({ EgressChoice($0) }) { request.egress = policy }
        request.runtime = runtime.unlessDefault
        request.environment = map("env") ?? [:]
        request.description = text("description")
        if let action = text("health").flatMap({ Probe.Action($0) }) {
            request.health = HealthCheck(
                HealthCheck.probe(action), action: text("healthAction").flatMap { HealthAction(rawValue: $0) } ?? .tell)
        }
        request.idleStop = text("idleStop").flatMap { Duration(text: $0) }
        request.startAtBoot = flag("startAtBoot") == true
        request.onHostShutdown = text("onHostShutdown").flatMap { HostShutdownAction(rawValue: $0) }
        request.protected = flag("protected") == true
        request.restart = text("restart").flatMap { RestartPolicy($0) }
        request.driver = text("driver").flatMap { DriverName(rawValue: $0) }
        request.accel = text("accel").flatMap { Accelerator(rawValue: $0) }
        if let ready = text("ready") {
            request.ready = ReadyCheck(rawValue: ready) ?? .probe
            request.readyProbe = Probe(ready)
        }
        return request
    }

    private var runtime: RuntimeOptions {
        var runtime = RuntimeOptions()
        runtime.user = text("user")
        runtime.workingDirectory = text("workdir")
        runtime.hostname = text("hostname")
        runtime.tmpfs = (list("tmpfs") ?? []).compactMap { try? TmpfsMount(text: $0) }
        runtime.ulimits = (list("ulimits") ?? []).compactMap { try? ResourceLimit(text: $0) }
        runtime.sysctls = map("sysctls")
        runtime.stopSignal = text("stopSignal")
        runtime.noInit = flag("noInit") == true
        return runtime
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

    private func number(_ field: String) -> Int? {
        if case .number(let number)? = fields[field] { Int(number) } else { nil }
    }

    func list(_ field: String) -> [String]? { if case .list(let list)? = fields[field] { list } else { nil } }

    private func map(_ field: String) -> [String: String]? {
        if case .map(let map)? = fields[field] { map } else { nil }
    }
}

extension StackStep {
    /// What is changed of a machine.
    var machineChange: MachineChange {
        var change = MachineChange()
        for difference in differences {
            switch (difference.field, difference.to) {
            case ("cpus", .number(let number)): change.cpus = Int(number)
            case ("memory", .text(let text)): change.memory = ByteCount(text)
            case ("disk", .text(let text)): change.disk = ByteCount(text)
            case ("volumes", .list(let mounts)):
                let (gone, new) = Self.moved(difference.from, mounts)
                change.detach = gone.compactMap { VolumeMount($0)?.volume }
                change.attach = new.compactMap { VolumeMount($0) }
            case ("networks", .list(let networks)): change.networks = networks.compactMap { NetworkAttachment($0) }
            case ("ports", .list(let ports)):
                let (gone, new) = Self.moved(difference.from, ports)
                change.unpublish = gone.compactMap { PublishedPort($0).map { HostPort($0) } }
                change.publish = new.compactMap { PublishedPort($0) }
            case ("egress", .text(let text)): change.egress = EgressChoice(text)
            case ("env", .map(let pairs)):
                (change.environment, change.removedEnvironment) = Self.changed(difference.from, pairs)
            case ("labels", .map(let pairs)):
                (change.labels, change.removedLabels) = Self.changed(difference.from, pairs)
            case ("description", .text(let text)): change.description = text
            case ("health", .text(let text)):
                change.life.health = change.life.health ?? HealthChange()
                change.life.health?.action = Probe.Action(text)
            case ("healthAction", .text(let text)):
                change.life.health = change.life.health ?? HealthChange()
                change.life.health?.then = HealthAction(rawValue: text)
            case ("idleStop", .text(let text)): change.life.idleStop = Duration(text: text).map { .after($0) }
            case ("startAtBoot", .flag(let flag)): change.life.startAtBoot = flag
            case ("onHostShutdown", .text(let text)):
                change.life.onHostShutdown = HostShutdownAction(rawValue: text)
            case ("protected", .flag(let flag)): change.protected = flag
            case ("restart", .text(let text)): change.restart = RestartPolicy(text)
            case _: break
            }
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

    private static func moved(_ from: StackValue?, _ to: [String]) -> (gone: [String], new: [String]) {
        let old: [String] = if case .list(let list)? = from { list } else { [] }
        return (old.filter { !to.contains($0) }, to.filter { !old.contains($0) })
    }

    private static func changed(_ from: StackValue?, _ to: [String: String]) -> ([String: String], [String]) {
        let old: [String: String] = if case .map(let map)? = from { map } else { [:] }
        return (to.filter { old[$0.key] != $0.value }, old.keys.filter { to[$0] == nil }.sorted())
    }
}
