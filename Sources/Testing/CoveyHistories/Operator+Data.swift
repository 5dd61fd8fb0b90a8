internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials

/// The steps that replace a VM or a backup store.
extension Operator {
    mutating func replace(_ replacement: Step.Replacement, on host: String) async throws -> Reply? {
        let path = "\(fleet.directory)/stack.yaml"
        if let file = replacement.file { try writeFileAtomically(path, Array(file.utf8)) }
        if let old = replacement.old {
            ledger.expect(.deletes(old), in: records)
            trash.dispose(of: old)
        }
        let cut = hosts.values.allSatisfy(\.isHealthy) ? replacement.cut : nil
        if let cut {
            // Each may be replaced and fail over within this one step.
            for machine in records.machines(on: cut.host) { ledger.admitFailover(of: machine, in: records) }
            try await fleet.doom(cut.host, delay: cut.delay)
        }
        var reply: Reply?
        for command in replacement.commands {
            let words = command.split(separator: " ").map { $0 == Step.file ? path : String($0) }
            reply = try await run(Step(host: host, action: .covey(words, .nothing)))
            if reply?.code != 0 { break }
        }
        guard let cut else { return reply }
        try await apply(.powerOff, to: cut.host)
        if cut.isFinal { try await lose(cut.host) }
        return reply
    }

    /// Adds the backup store, or moves it to another directory.
    mutating func addStore(at directory: String, on host: String) async throws -> Reply? {
        stored.forgetListing()
        let password = "\(fleet.directory)/password"
        try writeFileAtomically(password, Array("history".utf8))
        let words = [
            "backup", "store", "add", "store0", "\(fleet.directory)/\(directory)", "--replace", "--password-file",
            password,
        ]
        let reply = try await run(Step(host: host, action: .covey(words, .nothing)))
        if reply?.code == 0 { store = directory }
        return reply
    }

    /// The backups in the store; nil if no host can list them.
    func listBackups() async throws -> [Backup]? {
        guard let host = records.members.first(where: { hosts[$0]?.isHealthy == true }),
            let reply = try await run(Step(host: host, action: .covey(["backup", "ls", "-o", "json"], .nothing))),
            reply.code == 0
        else { return nil }
        return try JSONDecoder().decode([String: [Backup]].self, from: Data(reply.output.utf8))["items"]
    }
}
