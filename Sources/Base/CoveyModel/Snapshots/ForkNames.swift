/// How many copies are asked of a machine that runs, and how they are to be called.
package struct ForkNames: Hashable, Sendable {
    /// How many.
    package let count: Int
    /// The name of the only copy, and with several what theirs begin with; nil is the machine's own name, numbered.
    package let wished: String?

    /// A wish for copies.
    ///
    /// Errors: ``ErrorCode/invalid`` for a count outside of 1 to ``ForkRequest/mostCopies``, and for a name that is no DNS
    /// label.
    ///
    /// - Parameter count: Nil is one.
    package init(count: Int?, wished: String?) throws(CoveyError) {
        let count = count ?? 1
        guard (1...ForkRequest.mostCopies).contains(count) else {
            throw CoveyError(
                .invalid, "a fork creates 1 to \(ForkRequest.mostCopies) copies, not \(count)",
                remedy: "fork several times with a lower count")
        }
        if let wished { try Names.check(wished, kind: "vm") }
        self.count = count
        self.wished = wished
    }

    /// What all names begin with.
    package func stem(of source: String) -> String { wished ?? source }

    /// The names of the copies.
    ///
    /// Errors: ``ErrorCode/invalid`` for names that are too long with their numbers; ``ErrorCode/conflict`` where one that
    /// was asked for is taken.
    ///
    /// - Parameters:
    ///   - source: The machine's name.
    ///   - taken: The names of machines that begin with ``stem(of:)``; others do not matter.
    package func names(of source: String, taken: Set<String>) throws(CoveyError) -> [String] {
        if let wished {
            let names = count == 1 ? [wished] : (1...count).map { "\(wished)-\($0)" }
            for name in names { try check(name) }
            if let other = names.first(where: { taken.contains($0) }) {
                throw CoveyError(
                    .conflict, "vm \(other) already exists",
                    remedy: "choose another name, or remove it with `covey vm rm \(other)`",
                    resource: ResourceReference("vm", other))
            }
            return names
        }
        var names: [String] = []
        var number = 0
        while names.count < count {
            number += 1
            let name = "\(source)-\(number)"
            guard !taken.contains(name) else { continue }
            try check(name)
            names.append(name)
        }
        return names
    }

    private func check(_ name: String) throws(CoveyError) {
        guard name.utf8.count > 128 else { return }
        throw CoveyError(
            .invalid, "vm name \"\(name)\" has \(name.utf8.count) characters; the limit is 128",
            remedy: "choose a shorter one with --name", resource: ResourceReference("vm", name))
    }
}
