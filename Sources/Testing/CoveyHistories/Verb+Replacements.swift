internal import CoveyModel

extension Verb {
    private static let replication = "--ha --replicate 1h"

    /// What replaces a VM and keeps its volumes. A host often loses power in the middle.
    static let replacements: [Verb] = [
        Verb("apply", 10, "VirtualMachines/Replace", "Stacks/SetApplied") { draw in
            let old = draw.records.machine(Step.stackMachine)
            let volume = try old?.spec.volumes.first?.volume ?? draw.freeVolume()
            let file = """
                stack: stack
                machines:
                  \(Step.stackMachine):
                    image: \(try draw.image())
                    memory: \(memory)
                    disk: \(draw.materials.diskMebibytes * 2)M
                    args: ["sleep", "\(draw.name("100000"))"]
                    volumes: ["\(volume):/data"]
                    onPartition: stop
                    replicate: 1h

                """
            return try draw.replace(old, by: ["apply --replace -f \(Step.file)"], file: file)
        },
        Verb("create a container", 5) { draw in
            try draw.require(!draw.records.machines.contains(where: \.spec.claimsAtStart))
            let volume = try draw.freeVolume()
            let name = try draw.newMachine()
            let create = try draw.containerCommand(name, volume: volume)
            return try draw.replace(nil, by: [create, "vm set \(name) \(replication)", "vm start \(name)"])
        },
        Verb("recreate a container", 10) { draw in
            let old = try draw.machine { $0.spec.claimsAtStart }
            let name = draw.name("vm")
            let create = try draw.containerCommand(name, volume: try draw.pick(old.spec.writableVolumes).volume)
            // Compose's order.
            return try draw.replace(
                old, by: [create, "vm stop \(old.metadata.name)", "vm rm \(old.metadata.name)", "vm start \(name)"])
        },
        Verb("service update of a volume's writer", 10) { draw in
            let writers = draw.records.machines.filter { $0.spec.service?.slot == 1 && !$0.spec.volumes.isEmpty }
            let old = try draw.pick(writers)
            return try draw.replace(old, by: ["service update --force \(old.spec.service?.name ?? "")"])
        },
    ]
}

extension Draw {
    fileprivate mutating func freeVolume() throws -> String {
        try volume { $0.spec.attachments.isEmpty && $0.metadata.labels.isEmpty }.metadata.name
    }

    fileprivate mutating func containerCommand(_ name: String, volume: String) throws -> String {
        "vm create --no-start --claim-at-start --name \(name) -m \(Verb.memory) "
            + "--disk \(materials.diskMebibytes * 2)M --volume \(volume):/data \(try image())"
    }

    fileprivate mutating func replace(_ old: VirtualMachine?, by commands: [String], file: String? = nil) throws -> Step
    {
        try require(materials.isSimulated)
        var replacement = Step.Replacement(old: old?.metadata.name, commands: commands, file: file)
        if let victim = records.host(old?.status.node), hosts.values.allSatisfy(\.isHealthy), chance(40) {
            replacement.cut = Step.PowerCut(host: victim, delay: try pick(Array(1...120)), isFinal: chance(50))
        }
        return try step(.replace(replacement))
    }
}
