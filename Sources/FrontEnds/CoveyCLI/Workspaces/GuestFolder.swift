internal import CoveyModel

/// A workspace's folder, or a submodule's, in its machine.
struct GuestFolder: Sendable {
    /// Runs scripts as who owns it: what another user's git writes into a repository, its owner could not write beside.
    let shell: GuestShell
    /// Whether it is a repository that was opened with git.
    let hasGit: Bool

    /// Looks at a folder; nil where there is none. Errors: ``ErrorCode/failure`` for a repository that git cannot read.
    init?(_ path: String, shell: GuestShell) async throws {
        let owner = try await shell.byRoot.run(GuestScripts.owner, [path])
        if owner.code == 3 { return nil }
        guard owner.code == 0, let user = owner.lines.first.flatMap({ UInt32($0) }) else {
            throw CoveyError(.failure, "cannot inspect \(path) in the VM: \(owner.reason)")
        }
        let own = shell.by("\(user)")
        let probed = try await own.run(GuestScripts.probe, [path])
        guard probed.code == 0 else {
            throw CoveyError(
                .failure, "git in the VM cannot read \(path): \(probed.reason)",
                remedy: "repair it in the VM: covey exec, then git -C \(path) status")
        }
        self.shell = own
        hasGit = probed.lines.first == "git"
    }
}

/// What a machine's image can do, and who runs programs in it.
struct GuestAbilities: Hashable, Sendable {
    /// Whether it has git.
    let hasGit: Bool
    /// Who runs programs.
    let user: UInt32
    /// That one's group.
    let group: UInt32
    /// That one's home; empty for `/`.
    let home: String

    /// `UID:GID`.
    var owner: String { "\(user):\(group)" }

    /// A path that may begin with `~/`, in full.
    func path(_ text: String) -> String { text.hasPrefix("~/") ? home + text.dropFirst() : text }

    /// Reads what ``GuestScripts/abilities`` prints. What cannot be read is root's.
    init(lines: [String]) {
        hasGit = lines.first == "git"
        let numbers = lines.dropFirst().first?.split(separator: ":").compactMap { UInt32($0) } ?? []
        user = numbers.count == 2 ? numbers[0] : 0
        group = numbers.count == 2 ? numbers[1] : 0
        let told = lines.count == 3 && lines[2].hasPrefix("/") ? lines[2] : "/root"
        home = told != "/" ? told : user == 0 ? "/root" : ""
    }
}

extension GuestShell {
    /// What the image can do.
    func abilities() async throws -> GuestAbilities {
        GuestAbilities(lines: try await succeed("looking", GuestScripts.abilities, []).lines)
    }
}
