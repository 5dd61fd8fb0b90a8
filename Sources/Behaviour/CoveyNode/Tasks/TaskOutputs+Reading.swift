package import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM

extension TaskOutputs {
    /// An attempt's output from a position on. With `follow` it returns when the command has ended.
    ///
    /// - Throws: ``ErrorCode/notFound`` if the log is not kept.
    package func readLog(
        of task: BatchTask, _ attempt: TaskAttempt, from start: TaskLogPosition, follow: Bool,
        output: (TaskLogChunk) async throws -> Void
    ) async throws {
        var position = start
        func tell(_ entries: [JournalEntry]) async throws {
            for entry in entries {
                let chunk: LogChunk
                switch entry.content {
                case .output(let bytes): chunk = LogChunk(.stdout, bytes)
                case .error(let bytes): chunk = LogChunk(.stderr, bytes)
                case .lost, .exit: continue
                }
                guard !chunk.bytes.isEmpty, let step = position.advance(over: TaskLogChunk(chunk, at: entry.offset))
                else { continue }
                try await output(step.new)
            }
        }
        let directory = directory(task.metadata.id, attempt.number)
        let places = [node.layout.journal(attempt.machine, exec: TaskAssignment.exec), "\(directory)/log"]
        var (hasEnded, failures) = (attempt.result != nil, 0)
        while true {
            do {
                if let channel = channels.channels(attempt.machine).first(where: { $0.id == TaskAssignment.exec }),
                    channel.hasBegun
                {
                    let follower = channel.follow(attached: false)
                    while let entries = follow ? try await follower.next() : try await follower.available() {
                        try await tell(entries)
                    }
                    return
                }
                if let path = try await node.pool.run({ places.first { fileExists($0) } }) {
                    let (journal, isKept) = (Journal(folder: path), path == places[1])
                    var (entries, next) = ([JournalEntry](), Journal.Position.start)
                    repeat {
                        (entries, next) = try await node.pool.run { [next] in try journal.read(from: next) }
                        try await tell(entries)
                    } while !entries.isEmpty
                    // The journal may have moved while it was read.
                    if try await node.pool.run({ journal.exists }), isKept || !follow { return }
                } else if hasEnded {
                    if try await node.pool.run({ fileExists(directory) }) { return }
                    throw Self.removed("the log", task, attempt)
                } else if !follow {
                    return
                }
            } catch is SystemError where failures < 3 {
                // A segment was dropped or moved under the reader.
                failures += 1
            }
            // The command is about to start, or this daemon is about to adopt it.
            try await node.clock.sleep(.milliseconds(100))
            hasEnded = try await tasks.get(task.metadata.id).status.openAttempt?.number != attempt.number
        }
    }

    /// The tar archive of one of an attempt's collected paths. Errors: ``ErrorCode/notFound`` if it is not kept.
    package func readArchive(
        _ index: Int, of task: BatchTask, _ attempt: TaskAttempt, output: ([UInt8]) async throws -> Void
    ) async throws {
        let path = "\(directory(task.metadata.id, attempt.number))/\(index).tar"
        let file = try await node.pool.run { fileExists(path) ? SharedDescriptor(try openFile(path, .readOnly)) : nil }
        guard let file else { throw Self.removed("the file", task, attempt) }
        while let bytes = try await node.pool.run({ try readSome(file.raw, limit: 256 << 10) }), !bytes.isEmpty {
            try await output(bytes)
        }
    }

    private static func removed(_ what: String, _ task: BatchTask, _ attempt: TaskAttempt) -> CoveyError {
        CoveyError(
            .notFound, "\(what) of attempt \(attempt.number) of task \(task.metadata.name) is no longer on its node",
            remedy: "a node keeps \(limit.rounded) of each tenant's task output, and removes the oldest first")
    }
}
