internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel

/// A VM as Docker's clients see it.
struct Container: Sendable {
    /// Holds what a client has sent that the spec has no place for, and the image's part of the configuration.
    static let annotation: String = MachineSpec.containerAnnotation
    /// Holds the fields of `HostConfig` that were updated, as JSON.
    static let updatesLabel = "covey.docker.updates"

    let machine: VirtualMachine
    let saved: JSONValue

    /// Nil for a VM that is not a container.
    init?(_ machine: VirtualMachine) {
        guard machine.metadata.isDockers else { return nil }
        self.machine = machine
        saved = machine.spec.annotations?[Self.annotation].flatMap { JSONValue(bytes: $0.utf8) } ?? [:]
    }

    var id: String { machine.metadata.id.docker }
    /// The VM's id, for calls.
    var vm: String { "\(machine.metadata.id)" }
    var name: String { machine.metadata.name }
    var config: JSONValue { saved["Config"] ?? [:] }
    var hostConfig: JSONValue { .object((saved["HostConfig"] ?? [:]).members.merging(updates) { $1 }) }
    var updates: [String: JSONValue] {
        machine.metadata.labels[Self.updatesLabel].flatMap { JSONValue(bytes: $0.utf8) }?.members ?? [:]
    }
    var image: String { config["Image"]?.text ?? machine.spec.image }
    var imageID: String { saved["Image"]?.text ?? "" }
    /// Whether its VM has memory for the kernel on top of its limit. Those of release 0.2 do not.
    var addsKernelMemory: Bool { saved["AddsKernelMemory"] != nil }
    /// What its processes may use.
    var memoryLimit: ByteCount {
        let memory = machine.spec.memory
        if let asked = hostConfig["Memory"]?.whole.map({ ByteCount($0) }), asked.withGuestKernel == memory {
            return asked
        }
        return addsKernelMemory ? memory.withoutGuestKernel : memory
    }
    /// The names of its volumes that stand for host directories, by their mount points.
    var boundVolumes: [String: String] { saved["BoundVolumes"]?.members.compactMapValues(\.text) ?? [:] }
    var hasTerminal: Bool { machine.spec.program?.terminal ?? false }

    var labels: [String: String] {
        // Those of its image would give a copy away as its original, too.
        guard machine.metadata.labels[DiscoveryLabel.hidden] == nil else { return machine.metadata.clientLabels }
        return (config["Labels"]?.members.compactMapValues(\.text) ?? [:]).merging(machine.metadata.clientLabels) { $1 }
    }

    var state: String {
        if machine.spec.deleting { return "removing" }
        if machine.isPaused { return "paused" }
        if machine.isUp { return "running" }
        // The agent's version is stored when a command first starts.
        let hasNeverRun = machine.status.lastEnd == .startFailed && machine.status.agentVersion == nil
        guard machine.status.startedAt != nil, !hasNeverRun || machine.willRunAgain else { return "created" }
        return machine.willRunAgain ? "restarting" : "exited"
    }

    /// Whether it runs, or will again by itself.
    var isActive: Bool { machine.isUp || machine.willRunAgain }

    /// Nil without a health check.
    var health: String? {
        guard machine.spec.health != nil, machine.status.startedAt != nil else { return nil }
        guard machine.isUp else { return "unhealthy" }
        return [.yes: "healthy", .no: "unhealthy"][machine.status.conditions.first { $0.type == .healthy }?.state]
            ?? "starting"
    }

    func checkRunning() throws {
        guard machine.isUp else { throw CoveyError(.conflict, "container \(id) is not running") }
    }
}

extension VirtualMachine {

    /// Changes when its command is started again. A fork or a migration leaves it.
    var run: [Int64] { [status.observedStart, status.observedRestart, Int64(status.restarts)] }

    var exitCode: Int {
        status.exitCode.map(Int.init)
            ?? (status.lastEnd == nil || isUp ? 0 : status.lastEnd == .startFailed ? 128 : 137)
    }
}

extension Call {
    /// Newest first.
    func containers() async throws -> [Container] {
        try await client.machines.list(labels: [dockerLabel: ""]).sorted { $0.metadata.id > $1.metadata.id }.compactMap(
            Container.init)
    }

    /// The container with this id, name or start of an id; by default the one in the path.
    func container(_ given: String? = nil) async throws -> Container {
        let text = String((given ?? name).trimmingPrefix("/"))
        let id = MachineID(docker: text)
        do {
            let machine = try await client.machines.get(id?.description ?? text)
            // Covey also finds a VM by a part of its own id.
            if id != nil || machine.metadata.name == text, let found = Container(machine) { return found }
        } catch let error as CoveyError where [.notFound, .conflict, .invalid].contains(error.code) {
            // It may be the start of an id.
        }
        if id == nil, text.allSatisfy(\.isHexDigit), let found = try await containers().identified(by: text, \.id) {
            return found
        }
        throw CoveyError(.notFound, "No such container: \(text)")
    }
}
