package import CoveyModel
package import CoveySystem

/// Keeps memory that no VMM has at the moment: over daemons, until it is dropped or the host goes down.
package protocol MemoryKeeper: Sendable {
    /// Keeps the memory of a template from now on, instead of what was kept of it before.
    func keep(_ memory: SharedDescriptor, as template: TemplateID) async throws

    /// The memory of a template; nil where nobody keeps it.
    func memory(of template: TemplateID) async throws -> SharedDescriptor?

    /// Lets go of a template's memory; idempotent. Who has it goes on having it.
    func drop(_ template: TemplateID) async throws

    /// The templates whose memory is kept.
    func templates() async throws -> [TemplateID]
}

/// Keeps memory by processes that do nothing but have it open: they outlive the daemon and a guard that is replaced, as
/// VMMs do.
package struct ProcessMemoryKeeper: MemoryKeeper {
    private static let prefix = "mem-"
    private static let number: Int32 = 3
    private static let limit = Duration.seconds(20)
    private let supervisor: any ProcessSupervisor
    private let user: UInt32
    private let pool: BlockingPool

    /// A keeper whose processes run as a user.
    package init(_ supervisor: any ProcessSupervisor, user: UInt32, pool: BlockingPool) {
        self.supervisor = supervisor
        self.user = user
        self.pool = pool
    }

    private func name(_ template: TemplateID) -> String { "\(Self.prefix)\(template)" }

    package func keep(_ memory: SharedDescriptor, as template: TemplateID) async throws {
        try await drop(template)
        var request = SpawnRequest(name: name(template), arguments: ["/bin/sleep", "infinity"], user: user)
        request.descriptors = [PassedDescriptor(memory, as: Self.number)]
        request.limits.tasks = 1
        _ = try await supervisor.spawn(request)
    }

    package func memory(of template: TemplateID) async throws -> SharedDescriptor? {
        let name = name(template)
        let process = try await supervisor.processes().first { $0.name == name && $0.end == nil }
        guard let pid = process?.identity.pid else { return nil }
        return try await pool.run {
            SharedDescriptor(try openFile("/proc/\(pid)/fd/\(Self.number)", .readWrite))
        }
    }

    package func drop(_ template: TemplateID) async throws {
        let name = name(template)
        guard try await supervisor.processes().contains(where: { $0.name == name }) else { return }
        do {
            try await supervisor.kill(name)
            try await withWorkDeadline(Self.limit, "releasing a memory template") { [supervisor] in
                _ = try await supervisor.waitForExit(name)
            }
            try await supervisor.forget(name)
        } catch let error as CoveyError where error.code == .notFound {}
    }

    package func templates() async throws -> [TemplateID] {
        try await supervisor.processes().compactMap { process in
            process.name.hasPrefix(Self.prefix) ? TemplateID(String(process.name.dropFirst(Self.prefix.count))) : nil
        }
    }
}
