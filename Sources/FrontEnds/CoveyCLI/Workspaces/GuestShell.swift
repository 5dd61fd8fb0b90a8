internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Synchronization

/// Runs scripts in a workspace's machine. What they say is bounded, and taken for what a stranger says.
struct GuestShell: Sendable {
    /// How a script ended.
    struct Outcome: Sendable {
        var code: Int32
        var output: [UInt8]
        var error: String

        /// The last line of standard error, fit for a message.
        var reason: String {
            let line = error.split(separator: "\n").last.map { String($0) } ?? "no error output"
            return GuestText.plain(line.hasPrefix("fatal: ") ? String(line.dropFirst(7)) : line)
        }
        /// The lines of standard output.
        var lines: [String] { String(decoding: output, as: UTF8.self).split(separator: "\n").map { String($0) } }
    }

    /// What a script may say.
    private static let outputLimit = 16 << 20
    private static let errorLimit = 16 << 10
    /// How long a script may take.
    static let limit = Duration.seconds(1800)

    let client: CoveyClient
    /// The machine's id.
    let machine: String
    /// Who runs the scripts, by number; nil is whom the image says.
    private(set) var user: String?
    private let pool = BlockingPool("covey-workspace")

    init(client: CoveyClient, machine: String) {
        self.client = client
        self.machine = machine
    }

    /// The same for another user of the machine.
    func by(_ user: String) -> GuestShell {
        var shell = self
        shell.user = user
        return shell
    }

    /// The same for root, whatever the image says.
    var byRoot: GuestShell { by("0") }

    private final class Kept: Sendable {
        let output = Mutex<[UInt8]>([])
        let error = Mutex<[UInt8]>([])
    }

    /// Runs a script. Standard output goes to `file` where one is named.
    ///
    /// - Parameters:
    ///   - input: A file that goes to standard input.
    ///   - most: The bytes that may come.
    /// - Throws: ``ErrorCode/exhausted`` where more comes; ``ErrorCode/unsupported`` for an image without a shell.
    func run(
        _ script: String, _ arguments: [String], input: String? = nil, to file: String? = nil,
        most: ByteCount = ByteCount(Int64(GuestShell.outputLimit))
    ) async throws -> Outcome {
        let program = Program(
            arguments: ["/bin/sh", "-c", script, "covey"] + arguments, workingDirectory: "/", user: user,
            standardInput: input != nil)
        let kept = Kept()
        let sink = try await pool.run { try file.map { try FileSink($0) } }
        let source = try await pool.run { try input.map { try FileSource($0) } }
        let limit = most.bytes
        let counted = Mutex<Int64>(0)
        let reads = source.map { source in
            { @Sendable () async throws -> [UInt8]? in try await pool.run { try source.next() } }
        }
        let call = ExecSource(standardInput: reads)
        let exit = try await withDeadline(GuestShell.limit, "a script in the VM") {
            do {
                return try await client.execs.run(machine, program, source: call) { piece in
                    switch piece {
                    case .stdout(let bytes):
                        let all = counted.withLock { count in
                            count += Int64(bytes.count)
                            return count
                        }
                        guard all <= limit else {
                            throw CoveyError(
                                .exhausted, "the VM sent more than \(most)",
                                remedy: "raise --max-size, or copy the files with covey cp")
                        }
                        if let sink {
                            try await pool.run { try sink.write(bytes) }
                        } else {
                            kept.output.withLock { $0 += bytes }
                        }
                    case .stderr(let bytes):
                        kept.error.withLock { $0 = ($0 + bytes).suffix(GuestShell.errorLimit) }
                    case .started, .caughtUp, .exited: break
                    }
                }
            } catch let error as CoveyError where error.resource?.kind == "program" {
                throw CoveyError(
                    .unsupported, "the image has no /bin/sh, which workspaces need",
                    remedy: "use an image with a shell",
                    cause: error)
            }
        }
        return Outcome(
            code: exit?.code ?? 1, output: kept.output.withLock { $0 },
            error: String(decoding: kept.error.withLock { $0 }, as: UTF8.self))
    }

    /// Runs a script that must succeed.
    @discardableResult
    func succeed(
        _ doing: String, _ script: String, _ arguments: [String], input: String? = nil
    ) async throws -> Outcome {
        let outcome = try await run(script, arguments, input: input)
        guard outcome.code == 0 else { throw CoveyError(.failure, "\(doing) in the VM: \(outcome.reason)") }
        return outcome
    }

    /// Writes a file of the host to a path of the machine.
    func write(_ file: String, to path: String) async throws {
        try await succeed("writing \(path)", GuestScripts.write, [path], input: file)
    }
}

/// A file that is read piece by piece; its calls block.
private final class FileSource: Sendable {
    private let descriptor: FileDescriptor

    init(_ path: String) throws { descriptor = try openFile(path, .readOnly) }

    func next() throws -> [UInt8]? {
        let bytes = try readSome(descriptor.raw, limit: 256 << 10)
        return bytes.flatMap { $0.isEmpty ? nil : $0 }
    }
}

/// A new file that is written piece by piece; its calls block.
private final class FileSink: Sendable {
    private let descriptor: FileDescriptor

    init(_ path: String) throws { descriptor = try openFile(path, [.writeOnly, .create, .exclusive], mode: 0o600) }

    func write(_ bytes: [UInt8]) throws { try writeAll(descriptor.raw, bytes) }
}
