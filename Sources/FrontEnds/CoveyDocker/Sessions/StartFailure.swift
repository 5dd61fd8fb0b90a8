internal import CoveyModel

/// Replaces Covey's line about an exec that could not start by runc's, which clients look for.
struct StartFailure: Sendable {
    private static let prefix: String = "OCI runtime exec failed: exec failed: unable to start container process: "

    private let program: Program
    private var isFirst: Bool = true
    /// The first output, while it may turn out to be that line; and what runc would say.
    private var held: (bytes: [UInt8], line: String)?

    init(of program: Program) { self.program = program }

    /// What is passed on now.
    mutating func filter(_ output: ExecOutput) -> [ExecOutput] {
        switch output {
        case .started, .caughtUp, .exited: return [output]
        case .stderr(let bytes) where isFirst:
            isFirst = false
            guard let line = translate(String(decoding: bytes, as: UTF8.self)) else { return [output] }
            held = (bytes, line)
            return []
        case .stdout, .stderr:
            isFirst = false
            guard let first = held.take() else { return [output] }
            return [.stderr(first.bytes), output]
        }
    }

    /// The rest of the output, and the exit code for the client.
    mutating func finish(code: Int32?) -> (output: ExecOutput?, code: Int32?) {
        guard let first = held.take() else { return (nil, code) }
        guard let code, (125...127).contains(code) else { return (.stderr(first.bytes), code) }
        return (.stdout(Array("\(first.line)\r\n".utf8)), max(code, 126))
    }

    private func translate(_ text: String) -> String? {
        let name: String = program.arguments.first ?? ""
        let reason: String = (text.split(separator: ":").last ?? "").dropFirst().dropLast().lowercased()
        if text == "covey: \(name): not found in the VM\n" {
            let missing: String =
                name.contains("/") ? "stat \(name): no such file or directory" : "executable file not found in $PATH"
            return "\(Self.prefix)exec: \"\(name)\": \(missing): unknown"
        }
        if text.hasPrefix("covey: \(name) cannot be executed: ") {
            return "\(Self.prefix)exec: \"\(name)\": \(reason): unknown"
        }
        if let directory = program.workingDirectory, text.hasPrefix("covey: directory \(directory): ") {
            return "\(Self.prefix)chdir to cwd (\"\(directory)\") set in config.json failed: \(reason): unknown"
        }
        guard let user = program.user, text == "covey: the VM has no user or group \(user)\n" else { return nil }
        return "unable to find user \(user.halves(":").name): no matching entries in passwd file"
    }
}
