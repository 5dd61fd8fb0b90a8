internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyNode
internal import CoveyServer

/// Connects a caller to an exec.
struct ExecRelay: Sendable {
    let channel: ExecChannel

    /// Relays a process's output and the caller's input until the process exits.
    ///
    /// - Parameters:
    ///   - hangUp: Whether the program gets SIGHUP if the input stops without ``ExecInput/end``.
    ///   - skip: Bytes of standard output and standard error that the caller has.
    ///   - isStrict: Whether the caller wants every byte after `skip`, and gets an error instead of the exit code if not.
    ///   - caughtUp: The offsets at which ``ExecOutput/caughtUp`` is sent; nil sends none.
    func run(
        input: ExecInputs, hangUp: Bool, skip: (Int64, Int64), isStrict: Bool,
        caughtUp: (Int64, Int64)? = nil,
        output: @escaping @Sendable (ExecOutput) async throws -> Void
    ) async throws {
        let follower = channel.follow(attached: true)
        try await withThrowingTaskGroup(of: Bool.self) { group in
            group.addTask {
                try await send(input, hangUp: hangUp)
                return false
            }
            group.addTask {
                var behind = caughtUp
                func catchUp(_ done: (Int64, Int64)) async throws {
                    guard let goal = behind, done.0 >= goal.0, done.1 >= goal.1 else { return }
                    behind = nil
                    try await output(.caughtUp)
                }
                var done: (Int64, Int64) = (0, 0)
                var gaps = OutputGaps(output: skip.0, error: skip.1)
                try await catchUp(done)
                while let entries = try await follower.next() {
                    for entry in entries {
                        gaps.note(entry)
                        if isStrict, case .exit(let code) = entry.content { try gaps.checkComplete(exitCode: code) }
                        if case .exit = entry.content, behind != nil { try await output(.caughtUp) }
                        try await tell(entry, skip, output)
                        switch entry.content {
                        case .output(let bytes): done.0 = entry.offset + Int64(bytes.count)
                        case .error(let bytes): done.1 = entry.offset + Int64(bytes.count)
                        case .lost, .exit: break
                        }
                        try await catchUp(done)
                    }
                }
                return true
            }
            while let ended = try await group.next() { if ended { break } }
            group.cancelAll()
        }
    }

    private func tell(
        _ entry: JournalEntry, _ skip: (Int64, Int64),
        _ output: @Sendable (ExecOutput) async throws -> Void
    ) async throws {
        switch entry.content {
        case .output(let bytes):
            let rest = bytes.dropFirst(Int(clamping: max(0, skip.0 - entry.offset)))
            if !rest.isEmpty { try await output(.stdout(Array(rest))) }
        case .error(let bytes):
            let rest = bytes.dropFirst(Int(clamping: max(0, skip.1 - entry.offset)))
            if !rest.isEmpty { try await output(.stderr(Array(rest))) }
        case .lost(let count):
            if count > 0 {
                try await output(.stderr(Array("covey: \(count) bytes of output were lost\n".utf8)))
            }
        case .exit(let code):
            try await output(.exited(channel.exit(code, at: entry.time)))
        }
    }

    private func send(_ input: ExecInputs, hangUp: Bool) async throws {
        var closed = false
        for try await item in input {
            do {
                if item == .end { closed = true }
                try await channel.send(item)
            } catch let error as CoveyError where error.code == .conflict || error.code == .notFound {
                // The program has ended; its exit code is on its way.
                return
            }
        }
        if !closed, hangUp, channel.exitCode == nil {
            try await channel.signal(1)
            try await channel.closeInput()
        }
    }
}

extension ExecChannel {
    func send(_ input: ExecInput) async throws {
        switch input {
        case .standardInput(let bytes): try await write(bytes)
        case .end: try await closeInput()
        case .resize(let size): try await resize(guestSize(size))
        case .signal(let number): try await signal(number)
        }
    }
}
