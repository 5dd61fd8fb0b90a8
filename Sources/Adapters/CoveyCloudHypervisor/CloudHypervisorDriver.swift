package import CoveyModel
package import CoveySystem
package import CoveyVMM

/// Runs machines on Cloud Hypervisor, with KVM alone. Holds no policy and no state.
///
/// What it sends follows the published description of v53.0; no test here boots a machine on the real program.
package struct CloudHypervisorDriver: VMMDriver {
    /// How long the driver waits for others.
    package struct Deadlines: Hashable, Sendable {
        /// For the supervisor's answers.
        package var supervisor = Duration.seconds(20)
        /// From the start of the program until it answers on its socket, and for a boot.
        package var ready = Duration.seconds(30)
        /// For a program that runs to answer when it is taken over.
        package var adopt = Duration.seconds(5)
        /// From the kill of a process until it is gone.
        package var end = Duration.seconds(10)

        /// The usual ones.
        package init() {}
    }

    let reactor: Reactor
    let supervisor: any ProcessSupervisor
    let binary: String?
    let check: @Sendable () async -> HostCheck
    let deadlines: Deadlines
    let openTap: @Sendable (String) throws -> FileDescriptor
    let pool = BlockingPool("covey-cloud-hypervisor")

    /// Makes a driver. `binary` nil searches `PATH` for `cloud-hypervisor`, anew at each launch; `check` nil looks at
    /// this host each time. `openTap` nil opens a tap by its name in this process's network namespace.
    package init(
        reactor: Reactor, supervisor: any ProcessSupervisor, binary: String? = nil,
        check: (@Sendable () async -> HostCheck)? = nil, deadlines: Deadlines = Deadlines(),
        openTap: (@Sendable (String) throws -> FileDescriptor)? = nil
    ) {
        self.reactor = reactor
        self.supervisor = supervisor
        self.binary = binary
        self.deadlines = deadlines
        self.openTap = openTap ?? { try Tap.open($0) }
        let pool = pool
        self.check =
            check ?? {
                do { return try await pool.run { HostCheck.read(binary: binary) } } catch {
                    return HostCheck(
                        machine: Architecture.amd64.rawValue, program: .broken("\(error)"), kvm: .usable(group: nil))
                }
            }
    }

    package var name: DriverName { .cloudHypervisor }

    package func fingerprint() async -> DriverFacts { await check().driverFacts }

    package func accelerator(_ wanted: Accelerator) async throws -> Accelerator {
        try await check().accelerator(wanted)
    }

    package func adopt(_ handle: MachineHandle) async throws -> any RunningVMM {
        let found = try await processes.find(handle.processName)
        guard let found, found.identity == handle.process, found.end == nil else {
            throw CoveyError(
                .notFound, "cloud-hypervisor process \(handle.process.pid) of \(handle.processName) is gone")
        }
        let state = try await CloudHypervisorAPI(socket: handle.controlSocket, reactor: reactor)
            .info(within: deadlines.adopt).state
        return CloudHypervisorMachine(self, handle, first: state == .running ? .resumed : .paused)
    }

    package func destroy(_ handle: MachineHandle) async throws {
        try await processes.remove(handle)
        try await pool.run {
            let folder = parentFolder(handle.controlSocket)
            try removeFile(handle.controlSocket)
            try removeFile("\(folder)/errors")
            try removeTree(LaunchPlan.ownFolder(in: folder))
        }
    }

    var processes: VMMProcesses {
        VMMProcesses(supervisor, reactor: reactor, pool: pool, limits: (deadlines.supervisor, deadlines.end))
    }

    /// What a handle's program wrote to standard error.
    func log(_ handle: MachineHandle) async throws -> [UInt8] {
        try await log("\(parentFolder(handle.controlSocket))/errors")
    }

    func log(_ path: String) async throws -> [UInt8] {
        try await pool.run { fileExists(path) ? try readFile(path, limit: 1 << 20) : [] }
    }
}

extension CloudHypervisorDriver: RecollectingVMMDriver {
    package func lastEvents(_ handle: MachineHandle) async throws -> [VMMEvent] {
        let status = try await processes.exit(of: handle)
        return EventReading.last(EventLog.names(in: try await log(handle)), status)
    }
}
