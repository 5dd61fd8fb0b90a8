internal import CoveyClient
internal import CoveyModel
internal import FoundationEssentials

/// A VM that was created through this API. Its name is the sandbox's id.
struct Sandbox: Sendable {
    static let label = PurposeLabel.e2bSandbox
    static let annotation = "e2b"

    let machine: VirtualMachine
    let options: SandboxOptions
    let client: CoveyClient

    init?(_ machine: VirtualMachine, _ client: CoveyClient) {
        guard !machine.spec.deleting, machine.metadata.labels[Self.label] != nil,
            let text = machine.spec.annotations?[Self.annotation],
            let options = try? JSONDecoder().decode(SandboxOptions.self, from: Data(text.utf8))
        else { return nil }
        (self.machine, self.options, self.client) = (machine, options, client)
    }

    static func all(_ client: CoveyClient) async throws -> [Sandbox] {
        try await client.machines.list(labels: [label: "true"]).compactMap { Sandbox($0, client) }
    }

    static func find(_ id: String, _ client: CoveyClient) async throws -> Sandbox? {
        guard (try? Names.check(id, kind: "vm")) != nil,
            let machine = try await ifFound({ try await client.machines.get(id) }), machine.metadata.name == id
        else { return nil }
        return Sandbox(machine, client)
    }

    var id: String { machine.metadata.name }
    /// The VM's id, for calls.
    var vm: String { "\(machine.metadata.id)" }

    /// Whether it runs or is about to. A fork or a migration stops it for a moment.
    var isRunning: Bool { machine.isRunningOrStarting }

    /// What programs read to find out where they run.
    var variables: [String: String] {
        ["E2B_SANDBOX": "true", "E2B_SANDBOX_ID": id, "E2B_TEMPLATE_ID": options.template]
    }

    var state: String { isRunning ? "running" : "paused" }

    var summary: JSONValue {
        .fields([
            "sandboxID": id, "templateID": options.template, "alias": options.template, "clientID": "covey",
            "envdVersion": E2BServer.envdVersion,
        ])
    }

    var details: JSONValue {
        let (spec, created) = (machine.spec, machine.metadata.createdAt)
        let end = (isRunning ? spec.expiresAt : nil) ?? machine.status.endedAt ?? created
        return summary.with([
            "startedAt": "\(created)", "endAt": "\(end)", "state": state, "metadata": options.metadata,
            "cpuCount": spec.cpus, "memoryMB": spec.memory.bytes >> 20, "diskSizeMB": (spec.disk?.bytes ?? 0) >> 20,
            "pausedRetentionSeconds": JSONValue.null, "expiresAt": JSONValue.null,
            "allowInternetAccess": spec.egress.map { $0 != .closed },
            "network": NetworkRules.json(of: spec).with(["allowPublicTraffic": options.isPublic]),
            "lifecycle": JSONValue.fields([
                "autoResume": options.resumes, "onTimeout": options.onExpiry == .delete ? "kill" : "pause",
            ]),
        ])
    }
}
