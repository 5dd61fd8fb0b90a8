internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey vm prune`.
struct VMPruneCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "prune", abstract: "Delete all stopped and failed VMs with their disks.",
        discussion: """
            Volumes are kept. So are VMs that are protected, suspended, about to restart or set to start at boot, and \
            those that a stack, a service, a pool, a workspace or a backup schedule needs. It asks for confirmation, \
            or needs -f.

            Example: covey vm prune --dry-run
            """)

    @OptionGroup var global: GlobalOptions

    @OptionGroup var options: PruneOptions

    @Option(name: .shortAndLong, help: "Only VMs with the label KEY=VALUE.")
    var label: [KeyValue] = []

    static func isUnused(_ machine: VirtualMachine) -> Bool {
        let spec = machine.spec
        guard machine.status.phase == .stopped || machine.status.phase == .failed else { return false }
        if spec.isProtected || spec.startAtBoot || spec.pool != nil || machine.willRunAgain { return false }
        if machine.metadata.labels.stackName != nil || spec.service != nil || spec.backups != nil { return false }
        return machine.metadata.labels[WorkspaceNames.Label.name] == nil
    }

    func perform(with client: CoveyClient) async throws -> Int32 {
        let unused = try await client.machines.list(labels: label.map).filter(VMPruneCommand.isUnused)
        try await options.confirm {
            unused.isEmpty ? nil : "\(unused.map(\.metadata.name).joined(separator: ", ")) with their disks"
        }
        var deleted: [VirtualMachine] = []
        var code: Int32 = 0
        for machine in unused {
            do {
                if try await delete(machine.metadata.id.description, client) { deleted.append(machine) }
            } catch let error as CoveyError {
                if error.code == .notFound { continue }
                Standard.error(ErrorText.lines(error))
                if code == 0 { code = error.code.exitCode }
                if error.code == .cancelled { break }
            }
        }
        try global.printed.mutated(deleted) { $0.metadata.name }
        return code
    }

    /// Returns false for a VM that has come into use since it was listed.
    private func delete(_ id: String, _ client: CoveyClient) async throws -> Bool {
        if options.dryRun { return true }
        guard VMPruneCommand.isUnused(try await client.machines.get(id)) else { return false }
        try await client.finishShowing(try await client.machines.delete(id).operation, quiet: global.quiet)
        return true
    }
}
