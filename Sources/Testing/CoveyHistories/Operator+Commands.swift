internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Runs commands, and checks that one that exits with 0 did what it printed.
extension Operator {
    mutating func command(_ step: Step, _ effect: Step.Effect) async throws -> Reply? {
        let before = records
        ledger.expect(effect, in: before)
        if step.words.starts(with: ["backup", "rm"]) { stored.forgetListing() }
        for name in before.removed(by: effect) { noteRemoval(of: name, by: step) }
        let volume = before.volumes.first { step.words.contains($0.metadata.name) }?.metadata.id
        switch (effect, volume) {
        case (.protects(false), let id?): trash.protected.remove("\(id)")
        case (.unprotects, let id?): giveUpCopies(of: id)
        default: break
        }
        guard let reply = try await run(step) else { return nil }
        switch effect {
        case .forksStack(let stack, let copy) where reply.code != 0:
            for name in before.names(ofStack: stack, as: copy).values { ledger.expect(.deletes(name), in: before) }
            unfinished.insert(copy)
        case .prunes(let candidates):
            for name in candidates where reply.code != 0 || reply.names.contains(name) {
                ledger.expect(.deletes(name), in: before)
                noteRemoval(of: name, by: step)
            }
        case .reverts(let name, let snapshot) where reply.code == 0:
            for disk in ledger.noteRevert(of: name, to: snapshot, in: before) where !step.words.contains("--discard") {
                trash.noteOverwrite(of: disk)
            }
        case .protects(let isOn):
            hasProtected = true
            if isOn, reply.code == 0, let volume { trash.protected.insert("\(volume)") }
        default: break
        }
        if reply.code == 0, let after = try await read() { try check(effect, of: step, reply, after) }
        return reply
    }

    private mutating func noteRemoval(of name: String, by step: Step) {
        if step.words.contains("--purge") { trash.dispose(of: name) } else { trash.noteRemoval(of: name) }
    }

    private func check(_ effect: Step.Effect, of step: Step, _ reply: Reply, _ after: Records) throws(Violation) {
        let names = after.names
        var fault: String?
        switch effect {
        case .creates(let name, _), .overwrites(let name, _):
            if reply.names.contains(name), !names.contains(name) { fault = "\(name) does not exist" }
        case .deletes(let name): if names.contains(name) { fault = "\(name) still exists" }
        case .prunes: fault = reply.names.first(where: names.contains).map { "\($0) still exists" }
        case .removesStack(let stack):
            fault = after.machines.first { $0.metadata.labels.stackName == stack && !$0.spec.isProtected }
                .map { "vm \($0.metadata.name) still exists" }
        case .forksStack(let stack, let copy)
        where after.stackRecords.contains(where: { $0.metadata.name == copy && $0.spec.removal == nil }):
            fault = records.names(ofStack: stack, as: copy).filter { names.contains($0.key) }.values.sorted()
                .first { !names.contains($0) }.map { "\($0) does not exist" }
        default: break
        }
        if let fault { throw Violation(.doesWhatItPrints, "\(step) has succeeded, but \(fault)") }
    }

    /// Every "KIND NAME is in the trash" must be true.
    func checkClaims(of step: Step, _ reply: Reply) async throws {
        let claims = (reply.output + reply.error).split(separator: "\n").compactMap { line -> String? in
            guard let range = line.firstRange(of: " is in the trash") else { return nil }
            return line[..<range.lowerBound].split(separator: " ").suffix(2).joined(separator: " ")
        }
        guard !claims.isEmpty, let listed = try await list([Leak].self, "trash", "ls") else { return }
        guard let claim = claims.first(where: { claim in !listed.contains { $0.resource == claim } }) else { return }
        if try await evictions().contains(where: { $0.contains(claim) }) { return }
        throw Violation(.doesWhatItPrints, "\(step) says that \(claim) is in the trash, which does not list it")
    }

    mutating func apply(_ file: StackFile, on host: String) async throws -> Reply? {
        let path = "\(fleet.directory)/\(file.stack).yaml"
        try writeFileAtomically("\(fleet.directory)/\(StackFile.hostFile)", Array((file.content ?? "").utf8))
        try writeFileAtomically(path, Array(file.text.utf8))
        if !records.names.contains(file.volume) { ledger.expect(.creates(file.volume, copying: nil), in: records) }
        let step = Step(host: host, action: .covey(["apply", "--replace", "--prune", "-f", path], .nothing))
        let reply = try await run(step)
        guard reply?.code == 0, let after = try await read() else { return reply }
        guard let difference = file.difference(from: after) else { return reply }
        throw Violation(.doesWhatItPrints, "apply has succeeded, but vm \(file.machine) \(difference)")
    }

    /// Runs a command whose standard input is a text.
    mutating func feed(_ text: String, to words: [String], _ effect: Step.Effect, on host: String) async throws
        -> Reply?
    {
        let path = "\(fleet.directory)/input"
        try writeFileAtomically(path, Array(text.utf8))
        let file = try openFile(path, .readOnly)
        let original = dup(STDIN_FILENO)
        dup2(file.raw, STDIN_FILENO)
        defer {
            dup2(original, STDIN_FILENO)
            close(original)
        }
        return try await command(Step(host: host, action: .covey(words, effect)), effect)
    }

    func cancelOperation(_ choice: Int, on host: String) async throws -> Reply? {
        let all = try await fleet.records(from: host, withOperations: true)?.operations ?? []
        let open = all.filter { !$0.status.state.isFinal }.map(\.metadata.id).sorted()
        guard !open.isEmpty else { return .nothingToActOn }
        return try await run("operation cancel \(open[choice % open.count])", on: host)
    }
}

extension Reply {
    static let nothingToActOn = Reply(code: 3, output: "", error: "error: there is nothing to act on")

    /// The lines of its output.
    fileprivate var names: [String] { output.split(separator: "\n").map(String.init) }
}
