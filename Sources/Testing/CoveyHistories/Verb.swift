internal import CoveyModel

/// One kind of step that the generator draws.
package struct Verb: Sendable {
    /// What it is called in reports.
    package let name: String
    /// The mutating RPCs that it calls, without `covey.v1.`.
    package let methods: [String]
    let weight: Int
    /// Whether every history has it. Each leaves out some of the others, which lets the rest go deeper.
    let isEssential: Bool
    let make: @Sendable (inout Draw) throws -> Step

    init(
        _ name: String, _ weight: Int, _ methods: String..., essential: Bool = false,
        make: @escaping @Sendable (inout Draw) throws -> Step
    ) { (self.name, self.weight, self.methods, isEssential, self.make) = (name, weight, methods, essential, make) }

    /// A command that takes only a VM in one of some phases.
    init(vm verb: String, _ weight: Int, _ method: String, when phases: MachinePhase...) {
        self.init("vm \(verb)", weight, "VirtualMachines/\(method)") { draw in
            let machine = try draw.machine { phases.contains($0.status.phase) }
            return try draw.covey("vm \(verb) \(machine.metadata.name)")
        }
    }

    /// Everything that a history is made of.
    package static let all = [
        machines, copies, volumes, backups, artifacts, lifetimes, services, replacements, stacks, nodes, overlaps,
        faults, removals, tasks, secrets,
    ]
    .flatMap(\.self)
}
