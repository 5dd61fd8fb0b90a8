internal import CoveyModel
internal import FoundationEssentials

extension ForkOutcome {
    /// What it meant for the machine: `web stood still for 312 ms; its memory is shared with 3 copies`.
    ///
    /// - Parameter name: The machine's.
    func told(of name: String) -> String {
        let still = stoodStillMilliseconds.map { "\(name) was paused for \($0) ms" }
        guard !copies.isEmpty else { return still ?? "\(name) has no copies" }
        let number = copies.count == 1 ? "1 copy" : "\(copies.count) copies"
        let memory =
            copiedMemory
            ? "its memory was copied once into a new template, which \(number) \(copies.count == 1 ? "shares" : "share")"
            : "its memory is shared with \(number)"
        return still.map { "\($0); \(memory)" } ?? "\(name): \(memory)"
    }
}

extension VirtualMachine {
    /// What it is a copy of, what copies were made of it last, and what that has left below its disk; a line each, empty
    /// where it is nothing of it.
    var lineage: [String] {
        var lines: [String] = []
        if let origin = spec.origin {
            let pending = beginsAsCopy ? " (pending)" : ""
            lines.append(
                origin.machine == metadata.id
                    ? "restored from: snapshot \(origin.template)\(pending)"
                    : "forked from: \(origin.name) (\(origin.machine))\(pending)")
        }
        if let replica = status.replica {
            let now = Timestamp(milliseconds: Int64(Date().timeIntervalSince1970 * 1000))
            let age = Duration.seconds(max(now.since(replica.takenAt), .zero).components.seconds)
            let state = hasFinalReplica ? ", and has every write" : replica.outdated ? ", and outdated" : ""
            lines.append("its replica is \(age.text) old\(state)")
        }
        if let layers = status.diskLayers {
            lines.append("its disk has \(layers) backing layer\(layers == 1 ? "" : "s") from forks and snapshots")
        }
        if let fork = pendingFork {
            lines.append(
                fork.isSnapshot ? "a snapshot is being taken" : "being forked: \(VirtualMachine.short(fork.names))")
        }
        if spec.fork?.isSnapshot == true { return lines }
        guard let outcome = status.forked else { return lines }
        let names = spec.fork.flatMap { $0.template == outcome.template ? $0.names : nil } ?? []
        if let error = outcome.error {
            let asked = names.isEmpty ? "" : " of \(names.count)"
            lines.append("last fork: \(outcome.copies.count)\(asked) copies; \(error.message)")
        } else {
            let shown = names.isEmpty ? "" : "\(VirtualMachine.short(names)); "
            lines.append("last fork: \(shown)\(outcome.told(of: metadata.name))")
        }
        return lines
    }

    /// All of a few names, the first and the last of many.
    private static func short(_ names: [String]) -> String {
        guard names.count > 4, let first = names.first, let last = names.last else {
            return names.joined(separator: ", ")
        }
        return "\(first) … \(last)"
    }
}
