internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey fork`, which is `covey vm fork` too.
struct ForkCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "fork", abstract: "Fork a running VM into running copies.",
        discussion: """
            The copies share the VM's memory and disk copy-on-write. Each gets its own name, addresses, SSH host keys, \
            machine ID and random seed, and first runs the hooks in /etc/covey/fork.d. The source VM is paused briefly \
            and keeps its connections and published ports.

            Copies of web are named web-1, web-2 and so on, skipping names in use. With --name shop, a single copy is \
            named shop, and several are shop-1, shop-2 and so on.

            Example: covey fork web --count 3
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Number of copies, 1 to \(ForkRequest.mostCopies).")
    var count: Int?

    @Option(help: "Name of the copy, or name prefix for several.")
    var name: String?

    @Option(help: "The node for the copies. They are forked next to the VM, and then migrated.")
    var node: String?

    @Option(help: "Maximum time to wait, such as 90s.")
    var timeout: DurationArgument?

    @Argument(help: "The running VM.")
    var vm: String

    func validate() throws {
        if let count, !(1...ForkRequest.mostCopies).contains(count) {
            throw ValidationError("--count must be 1 to \(ForkRequest.mostCopies)")
        }
    }

    func perform(with client: CoveyClient) async throws {
        let target = try await target(client)
        let asked = try await client.machines.fork(vm, count: count, as: name)
        do {
            try await client.finishShowing(asked.mutation.operation, quiet: global.quiet, limit: timeout?.duration)
        } catch {
            try await showRest(of: asked, client)
            throw error
        }
        guard var made = try await client.machines.madeFork(asked) else {
            throw CoveyError(
                .conflict, "vm \(vm) was forked again before the result could be read",
                remedy: "list the copies with covey vm ls")
        }
        do {
            for (index, copy) in made.copies.enumerated() where target != nil && copy.status.node != target {
                let moving = try await client.machines.migrate("\(copy.metadata.id)", to: node, mode: .suspend)
                    .mutation
                try await client.finishShowing(moving.operation, quiet: global.quiet, limit: timeout?.duration)
                made.copies[index] = try await EffectWait(client: client).current(copy)
            }
        } catch {
            try show(made, asked)
            throw error
        }
        try show(made, asked)
    }

    /// Resolved first, so that a mistyped name creates no copies.
    private func target(_ client: CoveyClient) async throws -> NodeID? {
        guard let node else { return nil }
        let found = try await client.nodes.list().first { $0.metadata.name == node || "\($0.metadata.id)" == node }
        guard let found else { throw CoveyError.notFound("node", node, remedy: "covey node ls lists them") }
        return found.metadata.id
    }

    /// The copies that run although the fork has failed: they are there, and someone has to know.
    private func showRest(of asked: AskedFork, _ client: CoveyClient) async throws {
        do {
            guard let made = try await client.machines.madeFork(asked), !made.copies.isEmpty else { return }
            try show(made, asked)
        } catch is CoveyError {
            // Why the fork failed is what matters.
        }
    }

    private func show(_ made: MadeFork, _ asked: AskedFork) throws {
        try global.printed.mutated(made.copies) { $0.metadata.name }
        guard !global.quiet else { return }
        for sentence in asked.left { Standard.error("covey: not copied: \(sentence)\n") }
        Standard.error("covey: \(made.outcome.told(of: asked.mutation.subject.metadata.name))\n")
    }
}
