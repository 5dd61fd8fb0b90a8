internal import CoveyModel

/// Git work in a machine that no pull brings: that of another repository, or what a bundle cannot hold.
struct StrayWork: Hashable, Encodable, Sendable, CustomStringConvertible {
    enum Kind: String, Encodable, Sendable {
        /// Uncommitted files.
        case files
        /// Commits that neither the workspace's repositories nor a remote has.
        case commits
        /// A repository that git cannot read.
        case unreadable
        /// Patches of `git am`, files of Git LFS, an unreadable working tree, or a submodule without its repository.
        case other
    }

    /// Its directory in the machine.
    let path: String
    let kind: Kind

    var description: String {
        let place = GuestText.plain(path)
        return switch kind {
        case .files: "repository \(place) (uncommitted files)"
        case .commits: "repository \(place) (commits that no remote has)"
        case .unreadable: "repository \(place) (git cannot read it)"
        case .other: "directory \(place)"
        }
    }

    /// Ends a pull that has left work behind. Errors: ``ErrorCode/conflict`` unless there is none.
    static func requireNone(_ stray: [StrayWork], in machine: String) throws(CoveyError) {
        guard let first = stray.first else { return }
        let listed: String = stray.map(\.description).joined(separator: ", ")
        throw CoveyError(
            .conflict, "some work was not pulled: \(listed)",
            remedy: "all other work was pulled; push this from the VM, or copy it out and delete it there: "
                + "covey cp \(machine):\(GuestText.plain(first.path)) .")
    }

    /// Searches all file systems that end with the machine.
    ///
    /// - Parameter works: What was read of the workspace's own repositories.
    static func search(_ workspace: Workspace, besides works: [PartWork], shell: GuestShell) async throws -> [StrayWork]
    {
        let listed = try await shell.byRoot.succeed(
            "searching for repositories", GuestScripts.repositories, ["/", "/proc", "/sys"] + workspace.lastingPaths)
        let pulled = works.filter(\.hasGit).map { $0.part.folder(in: workspace.path) }
        var found = works.flatMap(\.state.inner).map { StrayWork(path: $0, kind: .other) }
        // A repository's settings can run programs, so git runs as its owner.
        for (user, all) in try places(in: listed.output).sorted(by: { $0.key < $1.key }) {
            let places = all.filter { !pulled.contains($0) }
            for start in stride(from: 0, to: places.count, by: 100) {
                let some = Array(places.dropFirst(start).prefix(100))
                let told = try await shell.by("\(user)").succeed(
                    "reading repositories", GuestScripts.strayWork, [GuestScripts.openingMark] + pulled + ["--"] + some)
                found += try read(told.lines, about: some)
            }
        }
        return found.sorted { $0.path < $1.path }
    }

    /// Reads what ``GuestScripts/repositories`` prints: the paths of each user.
    static func places(in output: [UInt8]) throws(CoveyError) -> [UInt32: [String]] {
        let entries = output.split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
        guard entries.last == "end" else { throw unparsable }
        var places: [UInt32: [String]] = [:]
        for entry in entries.dropLast() {
            let parts = entry.split(separator: " ", maxSplits: 1)
            guard parts.count == 2, let user = UInt32(parts[0]) else { throw unparsable }
            places[user, default: []].append(String(parts[1]))
        }
        return places
    }

    /// Reads what ``GuestScripts/strayWork`` prints.
    static func read(_ lines: [String], about places: [String]) throws(CoveyError) -> [StrayWork] {
        try lines.map { line throws(CoveyError) in
            let parts = line.split(separator: " ")
            guard parts.count == 2, let position = Int(parts[0]), places.indices.contains(position),
                let kind = Kind(rawValue: String(parts[1]))
            else { throw unparsable }
            return StrayWork(path: places[position], kind: kind)
        }
    }

    private static var unparsable: CoveyError { CoveyError(.invalid, "cannot parse the list of the VM's repositories") }
}
