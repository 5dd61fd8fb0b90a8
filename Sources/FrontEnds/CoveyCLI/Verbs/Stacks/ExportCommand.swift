internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveyStacks

/// `covey export`.
struct ExportCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Print existing resources as a stack file for covey apply.",
        discussion: """
            Disk contents and values chosen by the daemon (kernels, MAC addresses) are omitted.

            Example: covey export --stack shop > stack.yaml
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Export only this stack's resources (default: all).")
    var stack: String?

    @Option(help: "Stack name to write (default: the value of --stack, else exported).")
    var name: String?

    func perform() async throws -> Int32 {
        let chosen = name ?? stack ?? "exported"
        try Names.checkLabel(chosen, kind: "stack")
        return try await global.connect { client in
            guard try await client.access.can("vm:use") else { throw CoveyError.needingValues("an export") }
            let all = try await client.stackResources()
            var resources: [StackResource] = all.filter { stack == nil || $0.stack == stack || $0.kind == .images }
            guard stack == nil || resources.contains(where: { $0.kind != .images }) else {
                throw CoveyError(
                    .notFound, "stack \(stack ?? "") does not exist",
                    remedy: "list a stack's VMs with covey vm ls -l \(Stack.label)=NAME")
            }
            do {
                if let stack, let summary = try await client.stackSummary(stack), summary.backups != nil {
                    resources.append(StackResource(summary))
                }
            } catch let error as CoveyError where error.code == .denied {
                Standard.error("note: the stack's backup schedule is left out: \(error.message)\n")
            }
            let (made, notes) = Stack.exported(chosen, resources)
            Standard.output(try made.text())
            for note in notes { Standard.error("note: \(note)\n") }
            return 0
        }
    }
}
