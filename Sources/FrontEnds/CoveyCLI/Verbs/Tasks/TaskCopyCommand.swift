internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// `covey task cp`.
struct TaskCopyCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "cp", abstract: "Copy the files that a task has collected.",
        discussion: """
            TASK:PATH copies one of its --collect paths, as `covey cp` would. TASK alone copies all of them into a \
            directory. Each task of an array gets a subdirectory that is named by its index. Paths that would overwrite each \
            other, such as /a/out and /b/out, must be copied one by one.

            Example: covey task cp build:/out ./out
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Copy from this attempt instead of the newest.")
    var attempt: Int?

    @Argument(help: "TASK or TASK:PATH.")
    var source: String

    @Argument(help: "A local path, or - for a tar archive on standard output.")
    var destination: String

    private var path: String? { source.firstIndex(of: ":").map { String(source[$0...].dropFirst()) } }

    func perform(with client: CoveyClient) async throws -> Int32 {
        let task = try await client.newestRun(of: String(source.prefix { $0 != ":" }))
        let paths = path.map { [$0] } ?? task.spec.options.collect
        guard !paths.isEmpty else {
            throw CoveyError(
                .notFound, "task \(task.metadata.name) collects nothing", remedy: "run it with --collect PATH")
        }
        guard destination != "-" || paths.count == 1 && !task.spec.hasChildren else {
            throw CoveyError(.invalid, "an archive holds one path of one task", remedy: "name it as TASK:PATH")
        }
        guard task.spec.hasChildren else { return try await copy(paths, of: task, to: destination, client) }
        var code: Int32 = 0
        for child in try await client.tasks.list(of: "\(task.metadata.id)").inOrder {
            do {
                let own = try await copy(paths, of: child, to: "\(destination)/\(child.spec.index ?? 0)", client)
                if code == 0 { code = own }
            } catch let error as CoveyError where error.code == .notFound || error.code == .unavailable {
                Standard.error(ErrorText.lines(error))
                if code == 0 { code = error.code.exitCode }
            }
        }
        return code
    }

    private func copy(_ paths: [String], of task: BatchTask, to target: String, _ client: CoveyClient) async throws
        -> Int32
    {
        let (id, attempt) = (task.metadata.id, try task.attempt(attempt))
        if paths.count > 1 { try await refuseClash(of: task, attempt, in: target, client) }
        return try await forEach(paths) { path in
            _ = try task.index(ofCollected: path, in: attempt)
            guard target != "-" else {
                let streams = try StandardStreams()
                return try await client.tasks.file(id, attempt: attempt.number, path: path) {
                    try await streams.write(STDOUT_FILENO, $0)
                }
            }
            if self.path == nil || target != destination { try makeFolder(target, mode: 0o777) }
            try await unpack(path, of: task, attempt, to: target, client)
        }
    }

    private func unpack(
        _ path: String, of task: BatchTask, _ attempt: TaskAttempt, to target: String, _ client: CoveyClient
    ) async throws {
        let copying = Copying(
            client: client, progress: CopyProgress(quiet: true), isExact: false, followsLink: false, user: nil)
        try await copying.unpack(to: target) { write in
            try await client.tasks.file(task.metadata.id, attempt: attempt.number, path: path, output: write)
        }
    }

    /// Errors: ``ErrorCode/conflict`` if two collected paths would create the same entry of `target`.
    private func refuseClash(of task: BatchTask, _ attempt: TaskAttempt, in target: String, _ client: CoveyClient)
        async throws
    {
        var owners: [String: String] = [:]
        for path in (attempt.result?.files ?? []).filter({ $0.error == nil }).map(\.path) {
            var names = path.split(separator: "/").suffix(1).map(String.init)
            if names == [] || names == ["."] || names == [".."] {
                // Only the archive knows which entries such a path creates.
                let scratch = "\(target)/.covey-\(CoveyClient.requestID())"
                for directory in [target, scratch] { try makeFolder(directory, mode: 0o777) }
                var failure: (any Error)?
                do {
                    try await unpack(path, of: task, attempt, to: scratch, client)
                    names = try listFolder(scratch)
                } catch { failure = error }
                try removeTree(scratch)
                if let failure { throw failure }
            }
            for name in names {
                guard let other = owners.updateValue(path, forKey: name),
                    other.split(separator: "/") != path.split(separator: "/")
                else { continue }
                throw CoveyError(
                    .conflict, "\(other) and \(path) would both be copied to \(target)/\(name)",
                    remedy: "copy each to its own destination: covey task cp \(source):\(path) DESTINATION")
            }
        }
    }
}
