internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// A file of the user's that says that a machine was given their credentials, and in which of its runs.
///
/// The credentials are only in the machine's memory, so it needs them again after a boot. Labels cannot decide that,
/// since others can set them.
struct CredentialReceipt: Sendable {
    private static let pool = BlockingPool("covey-workspace")

    /// The machine's id.
    let machine: String

    /// Blocks.
    private static func directory() throws -> String { "\(parentFolder(try SSHFolder.ofUser().path))/workspaces" }

    func write(run: Int64) async throws {
        try await Self.pool.run {
            try makeFolder(try Self.directory(), mode: 0o700)
            try writeFileAtomically("\(try Self.directory())/\(machine)", Array("\(run)".utf8))
        }
    }

    func remove() async throws {
        try await Self.pool.run { try removeFile("\(try Self.directory())/\(machine)") }
    }

    /// Copies the credentials that a running machine has lost with its memory. A user without receipts makes no call.
    static func renew(in name: String, _ client: CoveyClient) async {
        // Not on the pool: this is before every exec, and is one failing system call for most users.
        guard let directory = try? directory(), let receipts = try? listFolder(directory), !receipts.isEmpty,
            let machine = try? await client.machines.get(name), machine.status.phase == .running
        else { return }
        let id = machine.metadata.id.description
        let run = machine.status.runGeneration
        guard receipts.contains(id) else { return }
        do {
            guard try await pool.run({ try readFile("\(directory)/\(id)") }) != Array("\(run)".utf8) else { return }
            let files = try await WorkspaceSettings.ofUser().credentials
            try await CredentialDelivery(shell: GuestShell(client: client, machine: id)).sendMissing(files)
            try await CredentialReceipt(machine: id).write(run: run)
        } catch {
            note("vm \(name) lacks its credentials: \(error); copy them with: covey workspace credentials \(name)")
        }
    }
}
