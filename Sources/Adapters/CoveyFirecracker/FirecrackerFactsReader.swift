internal import CCovey
internal import CoveyModel
package import CoveySystem
package import CoveyVMM
internal import Glibc

/// Reads the facts of this host. The program is asked as an unprivileged process of the supervisor's.
package struct FirecrackerFactsReader: Sendable {
    private let reactor: Reactor
    private let supervisor: any ProcessSupervisor
    private let binary: String?
    private let pool = BlockingPool("covey-firecracker-facts")

    /// The uid that it is asked as: nobody.
    private static let user: UInt32 = 65534

    /// Makes a reader. `binary` nil searches `PATH`.
    package init(reactor: Reactor, supervisor: any ProcessSupervisor, binary: String? = nil) {
        self.reactor = reactor
        self.supervisor = supervisor
        self.binary = binary
    }

    /// Reads everything.
    package func read() async -> FirecrackerFacts {
        var facts: FirecrackerFacts
        do { facts = try await pool.run { Self.host() } } catch {
            facts = FirecrackerFacts(
                machine: "unknown", hasVirtualisationFlag: false, kvm: .failing("cannot start a thread"),
                program: .missing)
        }
        facts.program = await ask()
        return facts
    }

    /// Reads everything in the caller's own process: for where no supervisor runs. Blocks.
    package static func readAlone(binary: String? = nil) -> FirecrackerFacts {
        var facts = host()
        if let path = FirecrackerBinary.find(binary) {
            do {
                let output = try ProgramOutput(of: [path, "--version"])
                facts.program = program(output.text)
            } catch { facts.program = .broken("\(error)") }
        }
        return facts
    }

    /// What the program said of its version.
    static func program(_ text: String) -> FirecrackerFacts.Program {
        guard let version = FirecrackerVersion(text) else {
            let line = text.split(separator: "\n").first.map { ": \($0.prefix(120))" } ?? ""
            return .broken("it does not report its version\(line)")
        }
        return .answers(version: version.description)
    }

    private static func host() -> FirecrackerFacts {
        let flags: Substring
        do {
            let lines = try readText("/proc/cpuinfo").split(separator: "\n")
            flags = lines.first { $0.hasPrefix("flags") } ?? ""
        } catch { flags = "" }
        var facts = FirecrackerFacts(
            machine: hostMachine,
            hasVirtualisationFlag: flags.split(whereSeparator: \.isWhitespace).contains { $0 == "vmx" || $0 == "svm" },
            kvm: device("/dev/kvm"), program: .missing)
        facts.kernelRelease = (try? readText("/proc/sys/kernel/osrelease")) ?? ""
        return facts
    }

    /// Tries the device as the caller. Blocks for some milliseconds.
    static func device(_ path: String) -> FirecrackerFacts.KVM {
        do throws(SystemError) {
            let device = try openFile(path, .readWrite)
            var information = stat()
            try check("fstat", path) { fstat(device.raw, &information) }
            _ = FileDescriptor(owning: try check("KVM_CREATE_VM", path) { covey_kvm_create_vm(device.raw) })
            if information.st_mode & 0o006 == 0o006 { return .usable(group: nil) }
            let isOfGroup = information.st_mode & 0o060 == 0o060 && information.st_gid != 0
            return isOfGroup ? .usable(group: information.st_gid) : .rootOnly
        } catch {
            switch error.errno {
            case ENOENT, ENODEV, ENXIO: return .absent
            case EACCES, EPERM: return .forbidden
            case _: return .failing(error.reason)
            }
        }
    }

    private func ask() async -> FirecrackerFacts.Program {
        guard let path = FirecrackerBinary.find(binary) else { return .missing }
        let name = "probe-firecracker-\(String(UInt64.random(in: .min ... .max), radix: 16))"
        var answer: FirecrackerFacts.Program
        do {
            let text = try await withWorkDeadline(.seconds(20), "querying firecracker") {
                try await self.said(path, name)
            }
            answer = Self.program(text)
        } catch { answer = .broken(CoveyError.wrapping(error).message) }
        // The answer is what counts; a process that could not be ended shows in the supervisor's list.
        do { try await end(name) } catch { answer = .broken(CoveyError.wrapping(error).message) }
        return answer
    }

    private func said(_ path: String, _ name: String) async throws -> String {
        let stream = try await start(path, name)
        var bytes: [UInt8] = []
        while bytes.count < 4096 {
            let part = try await stream.read(limit: 4096)
            if part.isEmpty { break }
            bytes += part
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Starts it, and keeps no copy of its end of the pipe, so that its own end shows.
    private func start(_ path: String, _ name: String) async throws -> ByteStream {
        let (stream, far) = try ends()
        _ = try await supervisor.spawn(
            SpawnRequest(
                name: name, arguments: [path, "--version"], user: Self.user,
                descriptors: [PassedDescriptor(far, as: 1)],
                limits: ResourceLimits(memory: .mebibytes(64), tasks: 8, openFiles: 64)))
        return stream
    }

    private func ends() throws -> (ByteStream, SharedDescriptor) {
        var pipe = try makePipe()
        let near = try ByteStream(pipe.takeFirst(), reactor: reactor)
        return (near, SharedDescriptor(pipe.takeSecond()))
    }

    private func end(_ name: String) async throws {
        try await VMMProcesses(supervisor, reactor: reactor, pool: pool, limits: (.seconds(10), .seconds(10))).remove(
            name)
    }
}

/// Where Firecracker's program is.
enum FirecrackerBinary {
    /// The program's name.
    static let name = "firecracker"

    /// A path that can be run: the given one, or the first in `PATH`; nil where there is none.
    static func find(_ given: String?) -> String? { findProgram(name, given: given) }
}
