internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey workspace close`.
struct WorkspaceCloseCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "close", abstract: "Close a workspace and move its disk to the trash.",
        discussion: """
            Fails if any repository in the VM has work that was not pulled or pushed, unless -f is given. Pulled branches \
            are kept, and pulled commits that are on no branch are kept under refs/covey-closed.

            Example: covey workspace close app
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var chosen: WorkspaceOptions
    @OptionGroup var limit: WorkspaceLimit
    @OptionGroup var purge: PurgeOption

    @Flag(name: .shortAndLong, help: "Close even if work has not been pulled or cannot be checked.")
    var force = false

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await WorkspaceSession.with(client, chosen.workspace, folder: chosen.directory) { session in
            if session.workspace.machine != nil, !force { try await requirePulled(session) }
            let owner = try await session.checkout.text(session.names.owner)
            if let id = session.workspace.machineID {
                if session.workspace.phase == .running { try await removeCredentials(session) }
                let asked = try await client.machines.delete(id, force: true, graceful: true, purge: purge.isSet)
                try await global.finish(deletion: asked.operation, with: client)
            } else {
                note("vm \(session.workspace.name) was already deleted")
            }
            for part in try await session.parts() {
                try await WorkspaceRemains(part: part).settle(owner) { note($0) }
            }
            if let owner { try await CredentialReceipt(machine: owner).remove() }
            try global.printed.mutated(session.workspace, name: session.workspace.name)
            return 0
        }
    }

    /// A program in the VM may have replaced the link to a credential with a file.
    private func removeCredentials(_ session: WorkspaceSession) async throws {
        let sync = CredentialSync(shell: session.shell, checkout: session.checkout, names: session.names)
        guard try await session.checkout.text(session.names.credentials) != nil else { return }
        do { _ = try await sync.remove([]) } catch  where force {
            note("the credentials could not be removed from the VM: \(error)")
        }
    }

    private func requirePulled(_ session: WorkspaceSession) async throws {
        guard session.workspace.phase == .running else {
            let name = session.workspace.machine ?? session.workspace.name
            throw CoveyError(
                .conflict,
                "vm \(name) is \(session.workspace.phase?.rawValue ?? "gone"), so it cannot be checked for "
                    + "unpulled work",
                remedy: "start it (covey vm start \(name)), or discard its work: covey workspace close -f")
        }
        let works = try await session.read(most: limit.maxSize)
        var unpulled: [String] = []
        for work in works { unpulled += try await work.unpulled() }
        let stray = try await session.strayWork(besides: works)
        unpulled += stray.map(\.description)
        guard unpulled.isEmpty else {
            throw CoveyError(
                .conflict,
                "workspace \(session.workspace.name) has work that was not pulled: \(unpulled.joined(separator: ", "))",
                remedy: stray.isEmpty
                    ? "pull it (covey workspace pull), or discard it: covey workspace close -f"
                    : "a pull does not bring these directories: push their work, or copy them out (covey cp) and delete "
                        + "them in the VM, or discard them: covey workspace close -f")
        }
    }
}
