package import CoveyModel
package import CoveyVMM

/// Serves folders on a ``SimulatedHost``: processes that live until they are ended.
package struct SimulatedFolders: FolderServer {
    private let host: SimulatedHost

    /// A server on a host.
    package init(_ host: SimulatedHost) { self.host = host }

    package func inspect(_ folder: SharedFolder, reading limit: Int?) -> ShareSource? { nil }

    package func watch(
        _ folder: SharedFolder, except servers: Set<String>, report: @escaping @Sendable ([String]) async throws -> Void
    ) {}

    package func serve(_ plan: SharePlan) async throws {
        try host.check("share")
        var taken = false
        host.change { state in
            taken = state.processes[plan.processName] != nil
            guard !taken else { return }
            state.pid += 1
            let identity = ProcessIdentity(pid: state.pid, startTime: UInt64(state.pid), bootID: "simulated")
            state.processes[plan.processName] = SimulatedHost.Process(
                plan: SimulatedFolders.nothing, identity: identity, share: plan, guest: SimulatedGuest())
        }
        if taken { throw CoveyError(.conflict, "process \(plan.processName) exists") }
    }

    /// The plan of a process that is no VMM.
    private static var nothing: LaunchPlan {
        LaunchPlan(
            machine: MachineID(high: 0, low: 0), name: "", instance: InstanceID(random: 0), runGeneration: 0,
            accelerator: .tcg, cpus: 1, memory: ByteCount(0), kernel: "", initramfs: "", disks: [], runFolder: "",
            memoryFile: "", consoleLog: "", user: 1)
    }
}
