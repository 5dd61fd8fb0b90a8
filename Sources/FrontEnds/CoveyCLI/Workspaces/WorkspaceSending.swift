internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// Puts a checkout's repositories into a machine.
struct WorkspaceSending: Sendable {
    let shell: GuestShell
    /// The folder in the machine.
    let folder: String
    let scratch: ScratchFolder
    /// The newest commits that go along; nil is as ``ScratchRepository/SendLimits`` says, 0 all.
    let depth: Int?
    let quiet: Bool
    private let pool = BlockingPool("covey-workspace")

    init(shell: GuestShell, folder: String, scratch: ScratchFolder, depth: Int?, quiet: Bool) {
        self.shell = shell
        self.folder = folder
        self.scratch = scratch
        self.depth = depth
        self.quiet = quiet
    }

    /// Sends them. Returns whether the image has git.
    func send(_ parts: [WorkspacePart]) async throws -> Bool {
        let able = try await shell.abilities()
        try await shell.byRoot.succeed("creating \(folder)", GuestScripts.folder, [folder, able.owner])
        guard able.hasGit else {
            try await sendFiles(parts, for: able.owner)
            return false
        }
        guard let top = parts.first else { return true }
        for part in parts { try await send(part, top) }
        // Git does not flush a working tree, and a pull after a power cut would take its empty files for work.
        try await shell.succeed("writing \(folder) to the disk", "! command -v sync >/dev/null || sync", [])
        return true
    }

    private func send(_ part: WorkspacePart, _ top: WorkspacePart) async throws {
        let place = part.folder(in: folder)
        let bundle = try await part.scratch.bundle(
            [("refs/covey/base", part.base), ("refs/covey/opened", part.opened)], depth: depth)
        try await shell.succeed("creating \(place)", GuestScripts.begin, [place, part.checkout.format])
        if !bundle.shallow.isEmpty {
            let file = "\(scratch.path)/shallow"
            try await pool.run { try writeFileAtomically(file, bundle.shallow) }
            try await shell.write(file, to: "\(place)/.git/shallow")
            if part.path.isEmpty, !quiet {
                note("the history is large: copying only recent commits (--depth 0 copies all)")
            }
        }
        try await shell.write(bundle.file, to: "\(place)/.git/covey.bundle")
        let branch = part.path.isEmpty ? try await part.checkout.branch() ?? "" : ""
        try await shell.succeed(
            "checking out \(place)", GuestScripts.checkOut,
            [
                place, branch, try await setting("user.name", part, top), try await setting("user.email", part, top),
            ])
    }

    /// A submodule that has no setting of its own gets that of the whole.
    private func setting(_ name: String, _ part: WorkspacePart, _ top: WorkspacePart) async throws -> String {
        if let own = try await part.checkout.setting(name) { return own }
        return try await top.checkout.setting(name) ?? ""
    }

    private func sendFiles(_ parts: [WorkspacePart], for owner: String) async throws {
        let tree = "\(scratch.path)/out"
        for part in parts {
            let place = part.folder(in: tree)
            try await pool.run { try makeFolder(place, mode: 0o755) }
            try await part.scratch.checkOut(part.opened, to: place)
        }
        let copying = Copying(
            client: shell.client, progress: CopyProgress(quiet: true), isExact: false, followsLink: false, user: owner)
        try await copying.send("\(tree)/.", to: shell.machine, folder)
    }
}
