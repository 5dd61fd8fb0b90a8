internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm set`.
struct VMSetCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Update a VM and show when each change takes effect.",
        discussion: """
            Labels, description, policies, ports and limits apply immediately. If the driver supports it, so do disk \
            growth and volume changes. The kernel, CPUs, memory and environment apply at the next start. Networks and \
            the driver can be changed only while the VM is stopped.

            Example: covey vm set web --disk 20G --memory 1G --label tier=web --label old-
            Example: covey vm set web --egress 'example.com:443' --publish 8080:80 --unpublish 9090
            Example: covey vm set db --ha --replicate 1m
            Example: covey vm set web --dry-run --volume data:/data -o json
            """)

    @OptionGroup var global: GlobalOptions

    @OptionGroup(title: "VM options") var changes: MachineChangeOptions

    @Flag(name: .customLong("dry-run"), help: "Validate and show the changes without applying them.")
    var dryRun = false

    @Option(
        help: "Fail with a conflict unless the VM's metadata.revision has this value.")
    var revision: Int64?

    @Argument(help: "The VM.")
    var vm: String

    func validate() throws {
        let isEmpty: Bool
        // What cannot be is told with its remedy when it is done.
        do { isEmpty = try change().isEmpty } catch is CoveyError { isEmpty = false }
        if isEmpty {
            throw ValidationError("nothing to change: specify an option such as --cpus, --memory, --disk or --label")
        }
    }

    func change() throws -> MachineChange { try changes.change() }

    func perform() async throws -> Int32 {
        let change = try change()
        return try await global.connect { client in
            let changed = try await client.machines.change(vm, change, dryRun: dryRun, revision: revision)
            let machine = changed.machine
            let name = machine.metadata.name
            if !dryRun { try await LiveWait(quiet: global.quiet).wait(client, machine, changed.changes) }
            if !change.life.availability.isEmpty, machine.spec.isHighlyAvailable,
                machine.spec.replicationInterval == nil, !global.quiet
            {
                Standard.error("covey: after a failover the VM starts from its image; --replicate 1m keeps its disk\n")
            }
            if global.printed.format == .name {
                Standard.output(name + "\n")
            } else {
                try global.printed.list(changed.changes, FieldChange.columns) { $0.field }
            }
            guard let refused = changed.changes.first(where: { $0.applies == .refused }) else { return 0 }
            throw CoveyError(
                .conflict, "vm \(name) is \(machine.status.phase.rawValue): \(refused.reason ?? refused.field)",
                remedy: "stop it first: covey vm stop \(name)", resource: ResourceReference("vm", name))
        }
    }
}

extension FieldChange {
    /// What people see of a change.
    fileprivate static var columns: [Column<FieldChange>] {
        [
            Column("FIELD", \.field), Column("FROM") { $0.from ?? "-" }, Column("TO") { $0.to ?? "-" },
            Column("APPLIES", \.applies.rawValue), Column("REASON") { $0.reason ?? "-" },
        ]
    }
}
