internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Writes a stream of the daemon to standard output, or to a file that gets its name only when it is complete.
struct Download {
    typealias Sink = @Sendable ([UInt8]) async throws -> Void

    let what: String
    let file: String
    var mode: mode_t = 0o600
    var replace = true

    func run(_ global: GlobalOptions, _ read: @escaping @Sendable (CoveyClient, @escaping Sink) async throws -> Void)
        async throws -> Int32
    {
        if file == "-" {
            guard !Standard.isTerminal(STDOUT_FILENO) else {
                throw ValidationError("cannot write \(what) to a terminal: specify a file, or redirect the output")
            }
            let streams = try StandardStreams()
            try await global.connect { try await read($0) { try await streams.write(STDOUT_FILENO, $0) } }
            return 0
        }
        guard replace || !fileExists(file) else { throw taken }
        let partial = "\(file).partial"
        try removeFile(partial)
        let target = try openFile(partial, [.writeOnly, .create, .exclusive], mode: mode)
        let raw = target.raw
        do {
            try await global.connect { try await read($0) { try await write($0, to: raw) } }
            try check("fsync", partial) { fsync(target.raw) }
            try publish(partial)
            try syncFolder(parentFolder(file))
        } catch {
            try removeFile(partial)
            throw error
        }
        try global.printed.object(["file": file], name: file)
        return 0
    }

    private var taken: CoveyError {
        CoveyError(.conflict, "\(file) already exists", remedy: "choose another file, or use --replace")
    }

    /// Gives the whole file its name, which somebody else may have taken meanwhile.
    private func publish(_ partial: String) throws {
        if !replace {
            if link(partial, file) == 0 { return try removeFile(partial) }
            if errno == EEXIST { throw taken }
            // Not every file system gives a file two names.
        }
        try check("rename", file) { rename(partial, file) }
    }

    private func write(_ bytes: [UInt8], to descriptor: Int32) async throws {
        do {
            try await BlockingPool("covey-file").run { () throws in try writeAll(descriptor, bytes) }
        } catch let error as SystemError where error.isErrno(ENOSPC) || error.isErrno(EDQUOT) {
            throw CoveyError(
                .exhausted, "no space left for \(file)", remedy: "free up space, or write to another file system")
        }
    }
}
