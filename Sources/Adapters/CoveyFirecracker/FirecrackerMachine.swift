internal import CCovey
package import CoveyModel
internal import CoveySystem
package import CoveyVMM
internal import Glibc
internal import Synchronization

/// A Firecracker that this daemon speaks to.
///
/// Firecracker says nothing by itself: its events are what was asked of it here, and its end. At most 64 wait for the
/// reader; then the oldest are lost, never the last.
package final class FirecrackerMachine: SavingVMM {
    package let handle: MachineHandle
    package let events: AsyncStream<VMMEvent>

    let api: FirecrackerAPI
    let pool: BlockingPool
    private let deadlines: FirecrackerDriver.Deadlines
    private let watch: ExitWatch
    private let sink: AsyncStream<VMMEvent>.Continuation
    private let pump: Task<Void, Never>
    /// Whether `InstanceStart` is still to come.
    private let isToStart: Mutex<Bool>

    /// Takes over a process that stands so. An adopted one's first event says whether its CPUs run.
    init(
        handle: MachineHandle, api: FirecrackerAPI, watch: ExitWatch, pool: BlockingPool,
        deadlines: FirecrackerDriver.Deadlines, state: FirecrackerState, isAdopted: Bool
    ) {
        self.handle = handle
        self.api = api
        self.watch = watch
        self.pool = pool
        self.deadlines = deadlines
        isToStart = Mutex(state == .notStarted)
        let (events, sink) = AsyncStream.makeStream(of: VMMEvent.self, bufferingPolicy: .bufferingNewest(64))
        (self.events, self.sink) = (events, sink)
        if isAdopted { sink.yield(state == .running ? .resumed : .paused) }
        // Ends with the watch, which detach() and deinit cancel.
        pump = Task { [watch, sink] in
            if let end = await watch.end() {
                for event in VMMEvent.last(end.status) { sink.yield(event) }
            }
            sink.finish()
        }
    }

    deinit { watch.cancel() }

    package func resume() async throws {
        let isFirst = isToStart.withLock { $0 }
        try await api.send(isFirst ? .start : .resume, within: deadlines.request)
        isToStart.withLock { $0 = false }
        sink.yield(.resumed)
    }

    package func pause() async throws {
        guard !isToStart.withLock({ $0 }) else { return }
        guard try await api.state(within: deadlines.request) == .running else { return }
        guard FirecrackerVersion(handle.vmmVersion)?.canPause != false else {
            throw CoveyError(
                .unsupported,
                "Firecracker \(handle.vmmVersion) cannot pause or suspend a VM: it loses the guest channel",
                remedy: "install Firecracker 1.16.2 or later, and restart the VM")
        }
        try await api.send(.pause, within: deadlines.request)
        sink.yield(.paused)
    }

    /// The guest sees Ctrl-Alt-Del on its keyboard.
    package func powerDown() async throws { try await api.send(.button, within: deadlines.request) }

    package func detach() async {
        watch.cancel()
        await pump.value
    }

    /// Firecracker writes the memory into the file itself, by another name of it, or, where the file is not on the
    /// machines' file system, into one that is copied. What is left there is removed by the next save and with the run.
    package func save(to file: SharedDescriptor, within limit: Duration) async throws {
        guard !isToStart.withLock({ $0 }) else {
            throw CoveyError(.conflict, "the VM has not started, so there is nothing to save")
        }
        try await pause()
        let folder = SaveFolder(handle)
        let written = try await pool.run { try folder.prepare(file) }
        do {
            try await api.send(.save, within: limit)
        } catch let error as CoveyError where error.code == .failure {
            let isFull = try await pool.run { try folder.isFull() }
            try await pool.run { try folder.clear() }
            throw CoveyError(
                isFull ? .exhausted : .unsupported, "the VM's state cannot be written", cause: error)
        } catch {
            try await pool.run { try folder.clear() }
            throw error
        }
        try await pool.run { try folder.finish(file, written) }
    }
}

extension FirecrackerMachine: DiskChangingVMM {
    /// The file grows here; Firecracker opens it once more, reads its size, and tells the guest.
    package func grow(disk: Int, to size: ByteCount) async throws {
        let number = FirecrackerPlaces().disk(disk)
        let path = "/proc/\(handle.process.pid)/fd/\(number)"
        try await pool.run {
            let file = try openFile(path, .readWrite)
            var information = stat()
            try check("fstat", path) { fstat(file.raw, &information) }
            guard information.st_mode & S_IFMT == S_IFREG else { return }
            guard Int64(information.st_size) <= size.bytes else {
                throw CoveyError(.failure, "disk \(disk) is already larger than \(size)")
            }
            try check("ftruncate", "disk \(disk)") { ftruncate(file.raw, Int(size.bytes)) }
        }
        try await api.send(.reread(disk, number), within: deadlines.request)
    }

    package func limit(disk: Int, to limit: TrafficLimit?) async throws {
        try await api.send(.limit(disk, limit), within: deadlines.request)
    }
}

extension FirecrackerMachine: MeasuredVMM {
    /// Firecracker counts what goes through its disks in metrics that it only writes to a file; they are not among these.
    package func figures() async throws -> VMMFigures {
        let process = handle.process
        let found = try await pool.run { ProcessUsage(pid: process.pid) }
        guard let usage = found, usage.startTime == process.startTime else {
            throw CoveyError(.notFound, "Firecracker process \(process.pid) of \(handle.processName) is gone")
        }
        return VMMFigures(cpuTime: usage.cpuTime, residentMemory: usage.residentMemory, disks: [])
    }
}
