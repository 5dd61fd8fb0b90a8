package import CoveyModel
package import CoveySystem
package import CoveyVMM

/// Runs machines on Firecracker, with KVM alone. Holds no policy and no state.
package struct FirecrackerDriver: VMMDriver {
    /// How long the driver waits for others.
    package struct Deadlines: Hashable, Sendable {
        /// For the supervisor's answers.
        package var supervisor = Duration.seconds(20)
        /// From the start of Firecracker until it answers on its socket.
        package var ready = Duration.seconds(20)
        /// For the answer to a request.
        package var request = Duration.seconds(10)
        /// For a running Firecracker to answer when it is taken over.
        package var adopt = Duration.seconds(5)
        /// From the kill of a process until it is gone.
        package var end = Duration.seconds(10)

        /// For a saved machine to be loaded.
        package func load(_ memory: ByteCount) -> Duration { request + .seconds(memory.bytes >> 26) }

        /// The usual ones.
        package init() {}
    }

    let reactor: Reactor
    let supervisor: any ProcessSupervisor
    let binary: String?
    let facts: @Sendable () async -> FirecrackerFacts
    let deadlines: Deadlines
    let pool = BlockingPool("covey-firecracker")

    /// Makes a driver. `binary` nil searches `PATH` for `firecracker`, anew at each launch; `facts` nil reads this host's.
    package init(
        reactor: Reactor, supervisor: any ProcessSupervisor, binary: String? = nil,
        facts: (@Sendable () async -> FirecrackerFacts)? = nil, deadlines: Deadlines = Deadlines()
    ) {
        self.reactor = reactor
        self.supervisor = supervisor
        self.binary = binary
        self.deadlines = deadlines
        let reader = FirecrackerFactsReader(reactor: reactor, supervisor: supervisor, binary: binary)
        self.facts = facts ?? { await reader.read() }
    }

    package var name: DriverName { .firecracker }

    package func fingerprint() async -> DriverFacts { await facts().driverFacts }

    package func accelerator(_ wanted: Accelerator) async throws -> Accelerator {
        try await facts().accelerator(wanted: wanted)
    }

    package func adopt(_ handle: MachineHandle) async throws -> any RunningVMM {
        let process = try await processes.find(handle.processName)
        guard let process, process.identity == handle.process, process.end == nil else {
            throw CoveyError(.notFound, "Firecracker process \(handle.process.pid) of \(handle.processName) is gone")
        }
        let api = FirecrackerAPI(socket: handle.controlSocket, reactor: reactor)
        let state = try await api.state(within: deadlines.adopt)
        return FirecrackerMachine(
            handle: handle, api: api, watch: ExitWatch(handle.processName, supervisor) {}, pool: pool,
            deadlines: deadlines, state: state, isAdopted: true)
    }

    package func destroy(_ handle: MachineHandle) async throws {
        try await processes.remove(handle)
        try await pool.run {
            try FirecrackerFiles.remove(in: handle.runFolder)
            if let input = handle.consoleInput { try removeFile(input) }
            try removeFile(handle.memoryFile)
            let memoryFolder = parentFolder(handle.memoryFile)
            // Handles that 0.2.0 wrote use the name of the working directory.
            let names = [FirecrackerPlaces.memoryDirectory, FirecrackerPlaces.folder]
            if names.contains(where: { memoryFolder.hasSuffix("/\($0)") }) { try removeTree(memoryFolder) }
        }
    }

    var processes: VMMProcesses {
        VMMProcesses(supervisor, reactor: reactor, pool: pool, limits: (deadlines.supervisor, deadlines.end))
    }
}

extension FirecrackerDriver: RecollectingVMMDriver {
    package func lastEvents(_ handle: MachineHandle) async throws -> [VMMEvent] {
        let found = try await processes.find(handle.processName)
        switch found?.identity == handle.process ? found?.end : .unknown {
        case .known(let exit): return VMMEvent.last(exit)
        case .unknown: return VMMEvent.last(nil)
        case nil: throw CoveyError(.conflict, "\(handle.processName) is still running")
        }
    }
}

extension FirecrackerDriver: SharingVMMDriver, BootTemplateVMMDriver {
    package var resetsDevices: Bool { false }

    /// The file itself is the template: every VMM maps it privately, and the page cache has it once.
    package func makeTemplate(
        of state: SharedDescriptor, memory: ByteCount, room: ByteCount, devices: SharedDescriptor
    ) async throws -> SharedDescriptor? {
        try await pool.run {
            try writeAll(devices.raw, SavedRun(reading: state, SaveFiles.subject).devices(in: state).bytes)
        }
        return state
    }
}

extension VMMEvent {
    /// What the end of a Firecracker means. It ends with 0 only where its guest resets itself, and a guest has no other
    /// way to power itself off. Source: Firecracker, docs/getting-started.md (Rebooting).
    static func last(_ status: ProcessExit?) -> [VMMEvent] {
        status == .exited(0) ? [.guestReset, .exited(status)] : [.exited(status)]
    }
}
