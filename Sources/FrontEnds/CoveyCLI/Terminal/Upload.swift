internal import ArgumentParser
internal import CoveySystem
internal import Glibc

/// Reads an exported file, or standard input for `-`.
struct Upload {
    /// The kind of resource, as on the command line.
    let noun: String
    let file: String

    /// Returns a function that waits for the next bytes; nil is the end.
    func open() throws -> @Sendable () async throws -> [UInt8]? {
        guard file == "-" else {
            let sent = try SentFile(file, remedy: "specify a file written by covey \(noun) export")
            return { try await sent.next() }
        }
        guard !Standard.isTerminal(STDIN_FILENO) else {
            throw ValidationError("cannot read a \(noun) from a terminal: specify a file, or redirect the input")
        }
        let streams = try StandardStreams()
        return { try await streams.read() }
    }
}
