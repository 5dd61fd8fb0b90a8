internal import CoveyModel

/// Gives a machine references of its own in a checkout, if it was not opened there under its name: it is a copy of a
/// workspace, or was restored or renamed.
struct WorkspaceClaim: Sendable {
    let workspace: Workspace
    let checkout: Checkout
    let scratch: ScratchFolder

    /// Idempotent. The record of the machine's id is written last.
    func ensure() async throws {
        let names = workspace.names
        guard let id = workspace.machineID else { return }
        let recorded = try await checkout.text(names.owner)
        guard recorded != id else { return }
        let present = try await checkout.commit(names.base)
        // An earlier release has recorded no id.
        if recorded == nil, present == workspace.base, workspace.origin == names {
            return try await checkout.set(names.owner, text: id)
        }
        let former = try await formerNames(of: id)
        let source = former ?? workspace.origin
        let isKnown = try await checkout.commit(source.base) == workspace.base
        let parts = try await self.parts(source, "source", usesReferences: isKnown)
        if present != nil { try await settle(try await self.parts(names, "stale"), of: recorded) }
        for part in parts {
            try await part.checkout.set(names.opened, part.opened)
            try await part.checkout.set(names.base, part.base)
        }
        if former != nil, isKnown { try await settle(parts, of: id) }
        try await checkout.set(names.owner, text: id)
    }

    /// The names under which a renamed machine has its references.
    private func formerNames(of id: String) async throws -> WorkspaceNames? {
        for names in try await checkout.workspaces() where try await checkout.text(names.owner) == id { return names }
        return nil
    }

    private func parts(_ names: WorkspaceNames, _ label: String, usesReferences: Bool = true) async throws
        -> [WorkspacePart]
    {
        try await WorkspaceParts(git: checkout.git, names: names, scratch: scratch, label: label)
            .opened(checkout, base: workspace.base, opened: workspace.opened, usesReferences: usesReferences)
    }

    private func settle(_ parts: [WorkspacePart], of machine: String?) async throws {
        for part in parts { try await WorkspaceRemains(part: part).settle(machine) { note($0) } }
    }
}

extension Checkout {
    /// The workspaces that have references here.
    func workspaces() async throws -> [WorkspaceNames] {
        try await references(below: WorkspaceNames.root).keys.sorted().compactMap { key in
            let parts = key.split(separator: "/")
            return parts.count == 2 && parts[1] == "base" ? WorkspaceNames(component: String(parts[0])) : nil
        }
    }

    /// The text that a reference of ours holds; nil where there is none.
    func text(_ reference: String) async throws -> String? {
        let found = try await git.run(["cat-file", "blob", reference], in: top)
        return found.code == 0 ? found.line : nil
    }

    /// Lets a reference of ours hold a text.
    func set(_ reference: String, text: String) async throws {
        let blob = try await git.succeed(
            "writing \(reference)", ["hash-object", "-w", "--stdin"], in: top, input: .bytes(Array(text.utf8)))
        try await set(reference, blob.line)
    }
}
