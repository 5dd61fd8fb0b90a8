package import CoveyModel
package import CoveySystem
package import CoveyVMM
internal import Glibc

/// Reads the facts of this host. QEMU is asked over QMP, as an unprivileged process of the supervisor's.
package struct HostFactsReader: Sendable {
    private let reactor: Reactor
    private let supervisor: any ProcessSupervisor
    private let binary: String?
    private let override: Accelerator
    private let pool = BlockingPool("covey-facts")

    /// The uid that QEMU is asked as: nobody.
    private static let user: UInt32 = 65534

    /// Makes a reader. `binary` nil searches `PATH`; `override` is the operator's choice of accelerator.
    package init(
        reactor: Reactor, supervisor: any ProcessSupervisor, binary: String? = nil, override: Accelerator = .auto
    ) {
        self.reactor = reactor
        self.supervisor = supervisor
        self.binary = binary
        self.override = override
    }

    /// Reads everything; takes about 0.2 s.
    package func read() async -> HostFacts {
        let device = await blocking(.failing("cannot start a thread")) { KVMDevice.probe() }
        let flag = await blocking(false) { Self.hasVirtualisationFlag(try readText("/proc/cpuinfo")) }
        return HostFacts(
            machine: hostMachine, hasVirtualisationFlag: flag, kvm: device, override: override, qemu: await askQEMU())
    }

    /// Reads everything in the caller's own process, from what QEMU prints of itself: for where no supervisor runs.
    /// Blocks for some tenths of a second.
    package static func readAlone(binary: String? = nil, override: Accelerator = .auto) -> HostFacts {
        let flag = (try? readText("/proc/cpuinfo")).map { hasVirtualisationFlag($0) } ?? false
        return HostFacts(
            machine: hostMachine, hasVirtualisationFlag: flag, kvm: KVMDevice.probe(), override: override,
            qemu: askAlone(QEMUBinary.find(binary)))
    }

    /// What a program answers to the questions that it answers on a terminal.
    static func askAlone(_ path: String?) -> QEMUProgram {
        guard let path else { return .missing }
        do {
            let (version, machines, accelerators) = (
                try ProgramOutput(of: [path, "-version"]), try ProgramOutput(of: [path, "-machine", "help"]),
                try ProgramOutput(of: [path, "-accel", "help"])
            )
            let words = version.text.split(whereSeparator: \.isWhitespace)
            guard version.isSuccess, let at = words.firstIndex(of: "version"), words.index(after: at) < words.endIndex
            else { return .broken("it does not report its version") }
            return .answers(
                QEMUAbilities(
                    path: path, version: String(words[words.index(after: at)].prefix { $0.isNumber || $0 == "." }),
                    hasMicroVM: machines.text.split(separator: "\n").contains { $0.hasPrefix("microvm ") },
                    hasKVM: accelerators.text.split(separator: "\n").contains("kvm")))
        } catch { return .broken("\(error)") }
    }

    /// Whether the first `flags` line of `/proc/cpuinfo` holds `vmx` or `svm`.
    static func hasVirtualisationFlag(_ cpuinfo: String) -> Bool {
        guard let line = cpuinfo.split(separator: "\n").first(where: { $0.hasPrefix("flags") }) else { return false }
        return line.split { $0 == " " || $0 == "\t" || $0 == ":" }.contains { $0 == "vmx" || $0 == "svm" }
    }

    private func blocking<T: Sendable>(_ otherwise: T, _ body: @escaping @Sendable () throws -> T) async -> T {
        do { return try await pool.run(body) } catch { return otherwise }
    }

    private func askQEMU() async -> QEMUProgram {
        guard let path = QEMUBinary.find(binary) else { return .missing }
        let name = "probe-qemu-\(String(UInt64.random(in: .min ... .max), radix: 16))"
        do {
            let answer = try await withWorkDeadline(.seconds(30), "querying QEMU") { try await self.ask(path, name) }
            try await end(name)
            return .answers(answer)
        } catch {
            // The answer is what counts; a process that could not be ended shows in the supervisor's list.
            do { try await end(name) } catch let second { return .broken("\(error); \(second)") }
            return .broken(CoveyError.wrapping(error).message)
        }
    }

    private func ask(_ path: String, _ name: String) async throws -> QEMUAbilities {
        let client = QMPClient(try await start(path, name))
        defer { client.close() }
        let version = try await client.handshake(within: .seconds(20))
        let machines = try await client.execute("query-machines").elements ?? []
        return QEMUAbilities(
            path: path, version: version, hasMicroVM: machines.contains { $0["name"]?.text == "microvm" },
            hasKVM: try await Self.hasKVM(client, version: QEMUVersion(version)))
    }

    /// Whether a QEMU was built with KVM. QEMU 11 deprecates `query-kvm`. Source: QEMU, qapi/accelerator.json.
    static func hasKVM(_ client: QMPClient, version: QEMUVersion) async throws -> Bool {
        if version < QEMUVersion("11") { return try await client.execute("query-kvm")["present"] == .bool(true) }
        let accelerators = try await client.execute("query-accelerators")["present"]?.elements ?? []
        return accelerators.contains(.string("kvm"))
    }

    /// Starts it, and keeps no copy of its end of the connection, so that its own end shows.
    private func start(_ path: String, _ name: String) async throws -> ByteStream {
        let (stream, far) = try ends()
        let number: Int32 = 10
        _ = try await supervisor.spawn(
            SpawnRequest(
                name: name,
                arguments: [
                    path, "-machine", "none", "-nodefaults", "-no-user-config", "-display", "none", "-S",
                    "-chardev", "socket,id=qmp,fd=\(number)", "-sandbox", QEMUCommandLine.sandbox,
                ] + QEMUCommandLine.monitor(on: "qmp"),
                user: Self.user, descriptors: [PassedDescriptor(far, as: number)],
                limits: ResourceLimits(memory: .mebibytes(256), tasks: 32, openFiles: 256)))
        return stream
    }

    private func end(_ name: String) async throws {
        try await VMMProcesses(supervisor, reactor: reactor, pool: pool, limits: (.seconds(10), .seconds(10))).remove(
            name)
    }

    private func ends() throws -> (ByteStream, SharedDescriptor) {
        var pair = try socketPair()
        let near = try ByteStream(pair.takeFirst(), reactor: reactor)
        return (near, SharedDescriptor(pair.takeSecond()))
    }
}
