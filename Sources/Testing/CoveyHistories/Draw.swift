internal import CoveyModel
internal import CoveyTesting

/// The random choices of a history, among what exists.
struct Draw {
    /// A verb has nothing to act on.
    struct Inapplicable: Error {}

    var random: SeededGenerator
    let materials: Materials
    var records = Records()
    var hosts: [String: HostState] = [:]
    /// The records at the time of the backup.
    var backup: Records?
    var mayHaveLeaks = false
    var hasVolumeBackup = false
    /// The stacks that a step has asked to back up. They may be gone since.
    var savedStacks: Set<String> = []
    var hasUsedSecondCluster: Bool = false
    /// The hosts whose trash must have an entry.
    var trashHosts: [String] = []
    /// The last version of the stack file that is edited.
    var stackFile: StackFile?
    private var count = 0

    init(seed: UInt64, materials: Materials) { (random, self.materials) = (SeededGenerator(seed: seed), materials) }

    mutating func chance(_ perCent: Int) -> Bool { Int.random(in: 0..<100, using: &random) < perCent }

    mutating func pick<T>(_ items: [T]) throws -> T {
        guard let item = items.randomElement(using: &random) else { throw Inapplicable() }
        return item
    }

    func require(_ condition: Bool) throws { if !condition { throw Inapplicable() } }

    /// Selects among what exists when the step is carried out.
    mutating func choice() throws -> Int { try pick(Array(0..<12)) }

    /// The option of a removal that skips the trash, or none.
    mutating func purge() -> String { chance(20) ? "--purge" : "" }

    /// A name that is never used again.
    mutating func name(_ prefix: String) -> String {
        count += 1
        return "\(prefix)\(count)"
    }

    mutating func member(where matches: (HostState) -> Bool = \.isServing) throws -> String {
        try pick(records.members.filter { hosts[$0].map(matches) == true })
    }

    mutating func node(isCordoned: Bool) throws -> String {
        try pick(records.nodes.filter { $0.spec.cordoned == isCordoned }.map(\.metadata.name).sorted())
    }

    /// Commands for a host that is down only wait, so they are rare.
    private mutating func reachable<T>(_ items: [T], on node: (T) -> NodeID?) throws -> T {
        if chance(3) { return try pick(items) }
        return try pick(items.filter { records.host(node($0)).flatMap { hosts[$0] }?.isServing != false })
    }

    mutating func machine(_ phases: MachinePhase..., where matches: (VirtualMachine) -> Bool = { _ in true }) throws
        -> VirtualMachine
    {
        let fitting = records.machines.filter {
            $0.spec.service == nil && $0.spec.task == nil && (phases.isEmpty || phases.contains($0.status.phase))
                && matches($0)
        }
        return try reachable(fitting.sorted { $0.metadata.name < $1.metadata.name }, on: \.status.node)
    }

    mutating func volume(where matches: (Volume) -> Bool = { _ in true }) throws -> Volume {
        try reachable(records.volumes.filter(matches).sorted { $0.metadata.name < $1.metadata.name }, on: \.status.node)
    }

    mutating func snapshot() throws -> Snapshot {
        try reachable(records.snapshots.sorted { $0.metadata.name < $1.metadata.name }, on: \.status.node)
    }

    mutating func image() throws -> String { try pick(records.images.map(\.metadata.name).sorted()) }

    /// The name of a new VM.
    mutating func newMachine() throws -> String {
        try require(records.machines.count(where: { $0.spec.pool == nil && $0.spec.service == nil }) < 5)
        return name("vm")
    }

    /// A member other than the VM's own.
    mutating func target(for machine: VirtualMachine) throws -> String {
        try pick(records.members.filter { $0 != records.host(machine.status.node) && hosts[$0]?.isServing == true })
    }

    /// A fault, unless too many hosts have one.
    mutating func fault(_ action: Step.Action) throws -> Step {
        let faulty = hosts.values.count { !$0.isHealthy }
        try require(faulty == 0 || chance(20))
        let busy = records.machines.compactMap { records.host($0.status.node) }.filter { hosts[$0]?.isOn == true }
        return Step(host: chance(60) ? try pick(busy.sorted()) : try member(where: \.isOn), action: action)
    }

    mutating func repair(_ event: HostEvent, where matches: (HostState) -> Bool) throws -> Step {
        Step(host: try pick(hosts.filter { matches($0.value) }.keys.sorted()), action: .event(event))
    }

    /// A step on any member that serves.
    mutating func step(_ action: Step.Action) throws -> Step { Step(host: try member(), action: action) }

    mutating func launch(_ line: String) throws -> Step {
        try step(.launch(line.split(separator: " ").map(String.init)))
    }

    mutating func covey(_ line: String, _ effect: Step.Effect = .nothing) throws -> Step {
        try step(.covey(line.split(separator: " ").map(String.init), effect))
    }
}
