internal import ArgumentParser
internal import CoveyModel
internal import Glibc

/// The options of every `prune` command, which deletes what its user has not named.
struct PruneOptions: ParsableArguments, Sendable {
    @Flag(name: .shortAndLong, help: "Do not ask for confirmation. Required without a terminal.")
    var force = false

    @Flag(help: "Show what would be deleted without deleting it.")
    var dryRun = false

    /// Returns if the command may continue. Without a terminal it needs `--force` even if nothing would be deleted, so that
    /// a script fails on its first run.
    ///
    /// - Parameter doomed: What would be deleted, for the question; nil if nothing would.
    /// - Throws: ``ErrorCode/invalid`` without a terminal; ``ErrorCode/cancelled`` if the user declines.
    func confirm(hasTerminal: Bool = Standard.isTerminal(STDIN_FILENO), _ doomed: () async throws -> String?)
        async throws
    {
        if force || dryRun { return }
        guard hasTerminal else {
            throw CoveyError(
                .invalid, "nothing was deleted, because there is no terminal to confirm it on",
                remedy: "add -f to delete without a question, or --dry-run to see what that deletes")
        }
        guard let doomed = try await doomed() else { return }
        try await Confirmation.ask("Delete \(doomed)?", declined: "nothing was deleted")
    }
}
