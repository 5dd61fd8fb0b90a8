internal import ArgumentParser
internal import CoveyModel
internal import CoveySystem
internal import Glibc

extension ByteCount: ExpressibleByArgument {
    package init?(argument: String) { self.init(argument) }
}

extension RestartPolicy: ExpressibleByArgument {
    package init?(argument: String) { self.init(input: argument) }

    package static var allValueStrings: [String] { ["never", "on-failure", "on-failure:N", "always"] }
}

extension VolumeMount: ExpressibleByArgument {
    package init?(argument: String) {
        guard !DockerOptions.isHostPath(argument) || !argument.contains(":") else { return nil }
        self.init(argument)
    }
}

extension ScratchDisk: ExpressibleByArgument {
    package init?(argument: String) { self.init(argument) }
}

extension DriverChoice: ExpressibleByArgument {}
extension Accelerator: ExpressibleByArgument {}
extension PlacementStrategy: ExpressibleByArgument {}
extension PartitionPolicy: ExpressibleByArgument {}
extension MigrationMode: ExpressibleByArgument {}
/// `image`, `agent`, `booted`, or a probe.
struct ReadyArgument: ExpressibleByArgument, Sendable {
    let check: ReadyCheck
    let probe: Probe?

    init?(argument: String) {
        probe = Probe(argument)
        guard let check = probe == nil ? ReadyCheck(rawValue: argument.lowercased()) : .probe else { return nil }
        guard (check == .probe) == (probe != nil) else { return nil }
        self.check = check
    }

    static var allValueStrings: [String] { ["image", "agent", "booted", "exec:COMMAND", "tcp:PORT", "http:PORT/PATH"] }
}
extension OutputFormat: ExpressibleByArgument {}

/// A duration: `90s`, `10m`.
struct DurationArgument: ExpressibleByArgument, Sendable {
    let duration: Duration

    init?(argument: String) {
        guard let duration = Duration(text: argument) else { return nil }
        self.duration = duration
    }
}

/// How long a VM may take to stop: a duration, or a number of seconds as in `docker stop -t 5`.
struct GracePeriod: ExpressibleByArgument, Sendable {
    let duration: Duration

    init?(argument: String) {
        guard let duration = Duration(text: UInt(argument) == nil ? argument : argument + "s") else { return nil }
        self.duration = duration
    }
}

/// `KEY=VALUE`.
struct KeyValue: ExpressibleByArgument, Sendable {
    let key: String
    let value: String

    init?(argument: String) {
        guard let sign = argument.firstIndex(of: "="), sign != argument.startIndex else { return nil }
        key = String(argument[..<sign])
        value = String(argument[argument.index(after: sign)...])
    }
}

extension [KeyValue] {
    /// The last value of each key.
    var map: [String: String] { Dictionary(map { ($0.key, $0.value) }) { _, last in last } }
}

extension HostFile: ExpressibleByArgument {
    package init?(argument: String) { self.init(argument) }

    /// Reads the first-boot files of the VM `name`. Errors: ``ErrorCode/notFound``; ``ErrorCode/exhausted``.
    static func load(_ named: [HostFile], userData: String?, name: String?) async throws -> [MachineFile] {
        let seed = userData.map { CloudSeed(userData: $0, name: name) }
        guard !named.isEmpty || seed != nil else { return [] }
        let files = try await BlockingPool("covey-files").run { () throws -> [MachineFile] in
            try named.map { try $0.read() } + (seed?.files() ?? [])
        }
        try MachineFile.check(files)
        return files
    }

    /// Reads it. Blocks.
    func read() throws -> MachineFile {
        do throws(SystemError) {
            let file = try openFile(source, .readOnly)
            let facts = try FileFacts(descriptor: file.raw)
            let content = try readFile(source, limit: Int(MachineFile.mostBytes.bytes))
            return MachineFile(path: target, mode: mode ?? facts.mode & 0o777, content: content)
        } catch {
            if error.isErrno(EFBIG) {
                throw CoveyError(
                    .exhausted, "\(source) is larger than \(MachineFile.mostBytes)",
                    remedy: "use covey cp, a volume or an image for large files")
            }
            if error.isErrno(ENOENT) { throw CoveyError(.notFound, "file \(source) does not exist") }
            throw error.coveyError
        }
    }
}

/// A signal by name or number: `TERM`, `SIGTERM`, `15`.
struct SignalArgument: ExpressibleByArgument, Sendable {
    let number: Int32

    init?(argument: String) {
        guard let number = LinuxSignal.number(argument) else { return nil }
        self.number = number
    }
}

/// What a machine is waited for.
enum WaitGoal: String, ExpressibleByArgument, CaseIterable, Sendable { case running, ready, stopped, exit, deleted }

/// What a creation is waited for.
enum CreateGoal: String, ExpressibleByArgument, CaseIterable, Sendable { case created, running, ready }

/// `VM` or `VM/EXEC`.
struct ExecReference: ExpressibleByArgument, Sendable {
    let machine: String
    let exec: String?

    init?(argument: String) {
        let parts = argument.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
        guard let first = parts.first, !first.isEmpty, parts.count == 1 || !parts[1].isEmpty else { return nil }
        machine = String(first)
        exec = parts.count == 2 ? String(parts[1]) : nil
    }
}
