internal import CoveyModel

/// What a closed workspace leaves in a repository.
struct WorkspaceRemains: Sendable {
    let part: WorkspacePart

    /// Removes the references that nobody needs any more, and puts aside those to what no branch has.
    ///
    /// - Parameter machine: The machine's id, which makes the new names unique; nil where it is not known.
    func settle(_ machine: String?, note: @Sendable (String) -> Void) async throws {
        let checkout = part.checkout
        let tail = machine.map { String($0.suffix(12)) } ?? String(part.opened.prefix(12))
        let place = "\(WorkspaceNames.closed)/\(part.names.component)-\(tail)"
        var kept: [String] = []
        for (name, commit) in try await checkout.references(below: part.names.machine).sorted(by: { $0.key < $1.key }) {
            let isWork = commit != part.base && commit != part.opened
            if isWork, try await !checkout.isOnBranch(commit) {
                try await checkout.set("\(place)/\(name)", commit)
                kept.append("\(place)/\(name)")
            }
            try await checkout.remove("\(part.names.machine)/\(name)")
        }
        for reference in [
            part.names.base, part.names.opened, part.names.pushed, part.names.credentials, part.names.owner,
        ] {
            try await checkout.remove(reference)
        }
        if !kept.isEmpty { note("pulled commits that are on no branch are kept as \(kept.joined(separator: ", "))") }
    }
}
