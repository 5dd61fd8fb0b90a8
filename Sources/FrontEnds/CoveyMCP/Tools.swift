internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem

extension Tool {
    private static let sandbox = Parameter(
        name: "sandbox", about: "The name that create_sandbox or fork_sandbox returned.")
    private static let path = Parameter(
        name: "path", about: "A path in the sandbox. A relative one starts in the home directory.")
    private static let longestRead = 64 << 10
    /// Clients commonly give up after 60 s.
    private static let defaultTimeout: Int64 = 50

    static let all = [
        Tool(name: "create_sandbox", about: "Start a new, isolated Linux VM, and return its name.", parameters: []) {
            sandboxes, _ in
            try await one("sandbox", sandboxes.create())
        },
        Tool(
            name: "run_command",
            about: """
                Run a shell command, and return its exit code and output. Of a long output, the first and last 16 KiB are \
                returned. Each call has a new shell. To leave a server running, redirect its output and end the command with &.
                """,
            parameters: [
                sandbox,
                Parameter(name: "command", about: "The command, for bash, or for sh if the image has no bash."),
                Parameter(name: "cwd", about: "The working directory. Default: the home directory.", isRequired: false),
                Parameter(
                    name: "timeout", about: "Seconds until it is killed, up to 3600. Default: \(defaultTimeout).",
                    type: "integer",
                    isRequired: false),
            ], run: runCommand),
        Tool(
            name: "read_file",
            about: "Read up to 64 KiB of a text file. If there is more, next_offset says where it begins.",
            parameters: [
                sandbox, path,
                Parameter(name: "offset", about: "Bytes to skip. Default: 0.", type: "integer", isRequired: false),
            ], run: readFile),
        Tool(
            name: "write_file", about: "Create or replace a text file, and create its parent directories.",
            parameters: [sandbox, path, Parameter(name: "content", about: "The whole text.")], run: writeFile),
        Tool(
            name: "fork_sandbox",
            about: "Start an independent copy of a sandbox, with its files and running processes, and return its name.",
            parameters: [sandbox]
        ) {
            try await one("sandbox", $0.fork($1.sandbox()))
        },
        Tool(
            name: "checkpoint_sandbox",
            about: "Save a sandbox's files and processes for revert_sandbox, and return the checkpoint's number.",
            parameters: [sandbox]
        ) {
            try await one("checkpoint", $0.checkpoint($1.sandbox()))
        },
        Tool(
            name: "revert_sandbox", about: "Return a sandbox to a checkpoint. All changes since then are lost.",
            parameters: [
                sandbox,
                Parameter(
                    name: "checkpoint", about: "Its number. Default: the latest.", type: "integer", isRequired: false),
            ]
        ) { try await one("checkpoint", $0.revert($1.sandbox(), to: $1.number("checkpoint"))) },
        Tool(
            name: "delete_sandbox", about: "Delete a sandbox with its files and checkpoints. Its forks stay.",
            parameters: [sandbox]
        ) {
            try await $0.delete($1.sandbox())
            return try one("deleted", $1.sandbox())
        },
    ]

    private static func one(_ key: String, _ value: some JSONConvertible) -> JSONValue { [key: value.jsonValue] }

    private static func runCommand(_ sandboxes: Sandboxes, _ arguments: Fields) async throws -> JSONValue {
        let (vm, user) = try await sandboxes.find(arguments.sandbox())
        let seconds = try arguments.number("timeout") ?? defaultTimeout
        guard (1...3600).contains(seconds) else { throw CoveyError(.invalid, "timeout must be 1 to 3600") }
        let shell = #"[ -x /bin/bash ] && exec /bin/bash -c "$0"; exec sh -c "$0""#
        let program = try Program(
            arguments: ["sh", "-c", shell, arguments.text("command") ?? ""], workingDirectory: arguments.text("cwd"),
            user: user)
        let output = Guarded((standard: BoundedText(), error: BoundedText()))
        // The guest keeps the timeout, unless the command has broken it.
        let exit = try await withDeadline(.seconds(seconds + 30), "waiting for the command") {
            try await sandboxes.client.execs.runOrKill(
                vm, program, options: ExecOptions(timeout: .seconds(seconds), isLogin: true)
            ) { piece in
                if case .stdout(let bytes) = piece { output.use { $0.standard.append(bytes) } }
                if case .stderr(let bytes) = piece { output.use { $0.error.append(bytes) } }
            }
        }
        let (standard, error) = output.use { ($0.standard.text, $0.error.text) }
        return .fields([
            "exit_code": exit.map { Int($0.code) }, "stdout": standard, "stderr": error,
            "timed_out": exit?.timedOut == true,
        ])
    }

    private static func readFile(_ sandboxes: Sandboxes, _ arguments: Fields) async throws -> JSONValue {
        let (vm, user) = try await sandboxes.find(arguments.sandbox())
        let offset = Int(try arguments.positive("offset") ?? 0)
        let state = Guarded((skip: offset, bytes: [UInt8]()))
        try await withDeadline(.seconds(300), "reading the file") {
            try await sandboxes.client.files(of: vm, user: user).read(arguments.text("path") ?? "") { part in
                state.use {
                    $0.bytes += part.dropFirst($0.skip)
                    $0.skip = max($0.skip - part.count, 0)
                    return $0.bytes.count <= longestRead
                }
            }
        }
        let bytes = state.use { $0.bytes }
        // A page does not end inside a character.
        let end =
            bytes.count <= longestRead
            ? bytes.count : (longestRead - 3...longestRead).last { bytes[$0] & 0xC0 != 0x80 } ?? longestRead
        guard let text = String(validating: bytes[..<end], as: UTF8.self) else {
            throw CoveyError(
                .invalid, "this part of the file is not UTF-8 text",
                remedy: "read it with a command such as od or base64")
        }
        return end < bytes.count ? .fields(["content": text, "next_offset": offset + end]) : one("content", text)
    }

    private static func writeFile(_ sandboxes: Sandboxes, _ arguments: Fields) async throws -> JSONValue {
        let (vm, user) = try await sandboxes.find(arguments.sandbox())
        let rest = Guarded(ArraySlice((try arguments.text("content") ?? "").utf8))
        let entry = try await sandboxes.client.files(of: vm, user: user).write(arguments.text("path") ?? "") {
            rest.use { rest in
                defer { rest = rest.dropFirst(64 << 10) }
                return rest.isEmpty ? nil : Array(rest.prefix(64 << 10))
            }
        }
        return .fields(["path": entry.path, "size": entry.size])
    }
}

extension Fields { fileprivate func sandbox() throws -> String { try text("sandbox") ?? "" } }
