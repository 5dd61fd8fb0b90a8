internal import CoveyModel

extension FormatMigration {
    /// Release 0.2.0 stored the node that a container was created through as if its user had asked for that node.
    static let containerNodes = FormatMigration(
        to: 4,
        records: { records in
            for key in records.keys(matching: "vm/*/*/spec") {
                records[key]?.edit(at: "data") { unpinContainer(&$0, labels: $0["labels"]) }
            }
        },
        manifest: { manifest in
            for path in ["machine", "machines.*.resource"] {
                manifest.edit(at: path) { unpinContainer(&$0, labels: $0["metadata"]?["labels"]) }
            }
        })

    private static func unpinContainer(_ machine: inout JSONValue, labels: JSONValue?) {
        guard labels?["covey.docker"] != nil else { return }
        machine.edit(at: "spec.placement") { $0.setMember("node", to: nil) }
    }
}
