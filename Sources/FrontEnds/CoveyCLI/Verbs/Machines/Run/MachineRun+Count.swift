internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// `--count`.
extension MachineRun {
    /// The most create requests in flight.
    static let atOnce = 16

    private typealias Answer = Result<Mutation<VirtualMachine>, any Error>

    /// NAME-1, NAME-2 and so on; nil lets the daemon choose.
    static func names(_ name: String?, count: Int) -> [String?] {
        (1...count).map { number in name.map { "\($0)-\(number)" } }
    }

    /// Creates the VMs and prints each. With `--count`, a failure is reported and the others continue.
    ///
    /// - Parameters:
    ///   - ask: Creates the VM of a name; nil lets the daemon choose.
    ///   - finish: Waits for a VM, and prints it.
    ///   - leave: Replaces `finish` once the command has been interrupted.
    /// - Returns: The exit code of the first failure.
    func makeEach(
        _ ask: @escaping @Sendable (String?) async throws -> Mutation<VirtualMachine>,
        finish: (Mutation<VirtualMachine>) async throws -> Void,
        leave: (Mutation<VirtualMachine>) async throws -> Void
    ) async throws -> Int32 {
        guard let count else {
            try await finish(try await ask(request.name))
            return 0
        }
        let names = Self.names(request.name, count: count)
        let answers = await Self.answers(names, ask)
        var code: Int32 = 0
        var isInterrupted = false
        for (index, answer) in answers.enumerated() {
            do {
                let made = try answer.get()
                if isInterrupted { try await leave(made) } else { try await finish(made) }
            } catch {
                let who = names[index] ?? "VM \(index + 1) of \(count)"
                let known = CoveyError.wrapping(error).with(context: who)
                Standard.error(ErrorText.lines(known))
                if code == 0 { code = exitCode(of: known) }
                if known.code == .cancelled { isInterrupted = true }
            }
        }
        return code
    }

    /// Deletes a VM of `--rm`, and prints any other.
    func leave(_ client: CoveyClient, _ made: Mutation<VirtualMachine>) async throws {
        if rm { return try await cleanUp(client, made.subject.metadata.id.description) }
        try global.printed.mutated(made.subject, name: made.subject.metadata.name)
    }

    /// Sends the requests, a few at a time. The results are in the order of the names.
    private static func answers(
        _ names: [String?], _ ask: @escaping @Sendable (String?) async throws -> Mutation<VirtualMachine>
    ) async -> [Answer] {
        await withTaskGroup(of: (Int, Answer).self) { group in
            var answers: [Int: Answer] = [:]
            for (index, name) in names.enumerated() {
                if index >= atOnce, let (place, answer) = await group.next() { answers[place] = answer }
                group.addTask {
                    let answer: Answer
                    do { answer = .success(try await ask(name)) } catch { answer = .failure(error) }
                    return (index, answer)
                }
            }
            for await (place, answer) in group { answers[place] = answer }
            return names.indices.compactMap { answers[$0] }
        }
    }
}
