internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import HTTPTypes

/// Snapshots of sandboxes. A snapshot's name is its id.
struct SnapshotRoutes {
    /// Sandboxes from such a snapshot boot from its disk.
    static let coldLabel = "covey.e2b.cold"

    let call: ControlCall

    func create(of sandbox: Sandbox) async throws {
        try call.body.allow("name", "memory")
        let name = try call.body.text("name").map(local) ?? "snapshot-\(CoveyClient.requestID().suffix(12))"
        let labels = try call.body.flag("memory", default: true) ? [:] : [Self.coldLabel: "true"]
        let asked = try await call.client.machines.inTurn(sandbox.machine.metadata.id) {
            try await call.client.snapshots.create(of: sandbox.vm, as: name, labels: labels).asked
        }
        try await call.exchange.reply(.created, json(call.client.operations.complete(asked)))
    }

    func list() async throws {
        let found = try await call.client.snapshots.list().filter {
            $0.status.state == .ready && !$0.spec.deleting && $0.metadata.labels[TemplateSettings.label] == nil
                && [nil, $0.spec.machine.name].contains(call.target["sandboxID"])
                && [nil, $0.metadata.name].contains(call.target["name"].map(local))
        }
        try await Listing(call: call).page(found, key: { "\($0.metadata.id)" }, json: json)
    }

    private func local(_ name: String) -> String { TemplateName.local(name, in: call.client.tenant) }

    private func json(_ snapshot: Snapshot) -> JSONValue {
        .fields(["snapshotID": snapshot.metadata.name, "names": [snapshot.metadata.name]])
    }
}
