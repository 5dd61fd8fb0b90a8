internal import CoveyModel

/// One version of the file of a stack with a VM and two volumes. Nil is a key that it lacks.
struct StackFile: Sendable, CustomStringConvertible {
    /// The file that the VM gets, beside the stack's.
    static let hostFile = "app.conf"

    let stack: String
    let image: String
    let materials: Materials
    /// Versions differ in their length, since a record need not have the bytes.
    var content: String?
    var variable: String?
    var label: String?
    var restarts = false
    /// A volume that the stack only uses, and its size in MiB.
    var foreign: (name: String, size: Int64)?

    var machine: String { "\(stack)-web" }
    var volume: String { "\(stack)-data" }

    var text: String {
        let size = "{ size: \(materials.diskMebibytes)M }"
        let volumes = [
            "\(volume): \(size)", "\(stack)-spare: \(size)", foreign.map { "\($0.name): { size: \($0.size)M }" },
        ]
        let keys = ["image: \(image)", "memory: \(Verb.memory)", "disk: \(materials.diskMebibytes * 2)M"] + keys
        let lines =
            ["stack: \(stack)", "volumes:"] + volumes.compactMap(\.self).map { "  \($0)" }
            + ["machines:", "  \(machine):", "    volumes: [\"\(volume):/data\"]"] + keys.map { "    \($0)" }
        return lines.joined(separator: "\n") + "\n"
    }

    var description: String {
        let parts = keys + [content.map { "\(Self.hostFile) has \($0)" }, foreign.map { "declares \($0.name)" }]
        return parts.compactMap(\.self).joined(separator: "; ")
    }

    private var keys: [String] {
        [
            content.map { _ in "files: [\"\(Self.hostFile):/etc/app.conf\"]" }, variable.map { "env: { MODE: \($0) }" },
            label.map { "labels: { tier: \($0) }" }, restarts ? "restart: always" : nil,
        ].compactMap(\.self)
    }

    /// How the VM differs from one that a first `apply` of this file creates.
    func difference(from records: Records) -> String? {
        guard let found = records.machine(machine) else { return "does not exist" }
        let values: [(key: String, wanted: String?, found: String?)] = [
            ("the size of its file", content.map { "\($0.utf8.count)" }, found.spec.files.first.map { "\($0.size)" }),
            ("MODE", variable, found.spec.environment["MODE"]), ("tier", label, found.metadata.labels["tier"]),
            ("restart", restarts ? "always" : nil, found.spec.restart == .always ? "always" : nil),
        ]
        return values.first { $0.wanted != $0.found }
            .map { "has \($0.found ?? "nothing") as \($0.key), instead of \($0.wanted ?? "nothing")" }
    }
}
