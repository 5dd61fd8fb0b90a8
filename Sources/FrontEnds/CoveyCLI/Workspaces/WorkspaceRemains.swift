internal import CoveyModel

/// What a closed workspace leaves in a repository.
struct WorkspaceRemains: Sendable {
    let part: WorkspacePart

    /// Removes the references that nobody needs any more, and puts aside those to what the checkout does not have.
    ///
    /// - Parameter machine: The machine's id, which makes the new names unique; nil where it is not known.
    func settle(_ machine: String?, note: @Sendable (String) -> Void) async throws {
        let checkout = part.checkout
        let tail = machine.map { String($0.suffix(12)) } ?? String(part.opened.prefix(12))
        let place = "\(WorkspaceNames.closed)/\(part.names.component)-\(tail)"
        var kept: [String] = []
        for (name, commit) in try await checkout.references(below: part.names.machine).sorted(by: { $0.key < $1.key }) {
            let isWork: Bool = name.hasPrefix("tags/") || (commit != part.base && commit != part.opened)
            if isWork, try await !checkout.holds(commit, pulledAs: name) {
                try await checkout.set("\(place)/\(name)", commit)
                kept.append("\(place)/\(name)")
            }
            try await checkout.remove("\(part.names.machine)/\(name)")
        }
        if part.opened != part.base, try await !hasOpenedElsewhere() {
            try await checkout.set("\(place)/opened", part.opened)
            kept.append("\(place)/opened")
        }
        for reference in [
            part.names.base, part.names.opened, part.names.pushed, part.names.credentials, part.names.owner,
        ] {
            try await checkout.remove(reference)
        }
        if !kept.isEmpty { note("work that no branch or tag has is kept as \(kept.joined(separator: ", "))") }
    }

    /// Whether another workspace, or the working tree, has exactly the uncommitted work that was opened.
    private func hasOpenedElsewhere() async throws -> Bool {
        let checkout: Checkout = part.checkout
        for names in try await checkout.workspaces() where names != part.names {
            let theirs: String? = try await checkout.commit(names.opened)
            if theirs == part.opened { return true }
        }
        guard let head = try await checkout.head() else { return false }
        do {
            let dirty: String? = try await part.scratch.dirty(on: head)
            let present: String = try await part.scratch.tree(of: dirty ?? head)
            let opened: String = try await part.scratch.tree(of: part.opened)
            return present == opened
        } catch {
            // A working tree that git cannot read proves nothing.
            return false
        }
    }
}
