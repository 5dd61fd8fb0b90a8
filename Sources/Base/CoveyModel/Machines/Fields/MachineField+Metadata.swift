extension MachineField {
    /// Labels, description and protection.
    static let metadata: [MachineField] = [labels, description, protected]

    package static let labels = MachineField(
        "labels", flag: "label", Codecs.map, example: "tier: web",
        about: "Set labels.",
        diff: .elsewhere,
        read: { $0.metadata.copiedLabels },
        create: { $0.labels = $1 },
        update: { ($0.labels, $0.removedLabels) = $1.edits })

    package static let description = MachineField(
        "description", flag: "description", Codecs.string, example: "shop database",
        about: "A free-form description.",
        standard: .unset,
        read: { $0.spec.description }, create: { $0.description = $1 }, update: { $0.description = $1.new })

    package static let protected = MachineField(
        "protected", flag: "protect", Codecs.flag, example: "true",
        about: "Protect the VM from deletion.",
        read: { $0.spec.protected }, create: { $0.protected = $1 }, update: { $0.protected = $1.new })
}
