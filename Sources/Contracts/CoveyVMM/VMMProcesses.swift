internal import CoveyModel
package import CoveySystem

/// Finds and kills the processes of a driver's VMMs.
package struct VMMProcesses: Sendable {
    private let supervisor: any ProcessSupervisor
    private let reactor: Reactor
    private let pool: BlockingPool
    private let limits: (response: Duration, exit: Duration)

    /// - Parameter limits: For a response of the supervisor, and from a kill until the process is gone.
    package init(
        _ supervisor: any ProcessSupervisor, reactor: Reactor, pool: BlockingPool,
        limits: (response: Duration, exit: Duration)
    ) {
        (self.supervisor, self.reactor, self.pool, self.limits) = (supervisor, reactor, pool, limits)
    }

    /// Nil if the supervisor has no process of that name.
    package func find(_ name: String) async throws -> SupervisedProcess? {
        try await withWorkDeadline(limits.response, "listing the guard's processes") {
            try await supervisor.processes().first { $0.name == name }
        }
    }

    /// How a handle's process has ended; nil if that is unknown. Errors: ``ErrorCode/conflict`` if it still runs.
    package func exit(of handle: MachineHandle) async throws -> ProcessExit? {
        guard let process = try await find(handle.processName), process.identity == handle.process else { return nil }
        guard let end = process.end else { throw CoveyError(.conflict, "\(handle.processName) is still running") }
        return if case .known(let exit) = end { exit } else { nil }
    }

    /// Kills a handle's process, also if the supervisor does not know it. Errors: ``ErrorCode/conflict`` if another has its name.
    package func remove(_ handle: MachineHandle) async throws {
        guard let process = try await find(handle.processName) else {
            return try await UnsupervisedProcess.end(handle.process, within: limits.exit, reactor: reactor, pool: pool)
        }
        // A daemon that died before it stored the handle knows only the name, which no other run has.
        guard handle.process.pid == 0 || process.identity == handle.process else {
            throw CoveyError(
                .conflict,
                "\(handle.processName) is process \(process.identity.pid), but its handle records \(handle.process.pid)"
            )
        }
        try await remove(handle.processName)
    }

    /// Kills a process, waits for its exit and unregisters it. Idempotent.
    package func remove(_ name: String) async throws {
        try await step("killing \(name)", limits.response) { try await supervisor.kill(name) }
        try await step("waiting for \(name) to exit after SIGKILL", limits.exit) {
            _ = try await supervisor.waitForExit(name)
        }
        try await step("unregistering \(name)", limits.response) { try await supervisor.forget(name) }
    }

    private func step(_ what: String, _ limit: Duration, _ body: @escaping @Sendable () async throws -> Void)
        async throws
    {
        _ = try await ifFound { try await withWorkDeadline(limit, what, operation: body) }
    }
}
