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
package final class FirecrackerMachine: HoldingVMM, HaltingVMM {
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
    /// While the guest is held, whether it runs afterwards.
    private let runsAfterHold = Mutex<Bool?>(nil)
    /// Orders the requests that stop and start the CPUs.
    private let turns = Turns<Int>()
    private let counters = Mutex(DiskCounters())

    package var isHeld: Bool { runsAfterHold.withLock { $0 != nil } }
    var hasStarted: Bool { !isToStart.withLock { $0 } }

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
        try await turns.run(0) {
            if !deferWhileHeld(runs: true) {
                try await api.send(hasStarted ? .resume : .start, within: deadlines.request)
                isToStart.withLock { $0 = false }
            }
            sink.yield(.resumed)
        }
    }

    package func pause() async throws {
        try await turns.run(0) {
            if !deferWhileHeld(runs: false), try await !stopCPUs() { return }
            sink.yield(.paused)
        }
    }

    package func whileHeld(_ body: () async throws -> Void) async throws {
        try await UndoList.undoingOnFailure { undo in
            undo.add { try await self.endHold() }
            try await turns.run(0) {
                // Noted first: a pause whose response is lost must be undone too.
                let runs = try await api.state(within: deadlines.request) == .running
                runsAfterHold.withLock { $0 = runs }
                _ = try await stopCPUs()
            }
            try await body()
            try await endHold()
        }
    }

    private func endHold() async throws {
        try await turns.run(0) {
            let runs = runsAfterHold.withLock { $0 == true }
            // After a cancellation, the undo comes here again.
            defer { if !Task.isCancelled { runsAfterHold.withLock { $0 = nil } } }
            try await api.send(runs ? .resume : .describe, within: deadlines.request)
            runsAfterHold.withLock { $0 = nil }
        }
    }

    /// Returns whether the guest is held.
    private func deferWhileHeld(runs: Bool) -> Bool {
        runsAfterHold.withLock { wanted in
            if wanted != nil { wanted = runs }
            return wanted != nil
        }
    }

    /// Returns whether they ran.
    private func stopCPUs() async throws -> Bool {
        guard hasStarted, try await api.state(within: deadlines.request) == .running else { return false }
        guard FirecrackerVersion(handle.vmmVersion)?.canPause != false else {
            throw CoveyError(
                .unsupported,
                "Firecracker \(handle.vmmVersion) cannot pause or suspend a VM: it loses the guest channel",
                remedy: "install Firecracker 1.16.2 or later, and restart the VM")
        }
        try await api.send(.pause, within: deadlines.request)
        return true
    }

    /// The guest sees Ctrl-Alt-Del on its keyboard.
    package func powerDown() async throws { try await api.send(.button, within: deadlines.request) }

    package func detach() async {
        watch.cancel()
        await pump.value
    }
}

extension FirecrackerMachine: DiskChangingVMM {
    /// The file grows here; Firecracker opens it once more, reads its size, and tells the guest.
    package func grow(disk: Int, to size: ByteCount) async throws {
        let number = FirecrackerPlaces().disk(disk)
        let path = handle.descriptorPath(number)
        try await pool.run { [handle] in
            let file = try handle.openOwnFile(number)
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
    /// The disk traffic starts again with each daemon.
    package func figures() async throws -> VMMFigures {
        let process = handle.process
        let found = try await pool.run { ProcessUsage(pid: process.pid) }
        guard let usage = found, usage.startTime == process.startTime else {
            throw CoveyError(.notFound, "Firecracker process \(process.pid) of \(handle.processName) is gone")
        }
        let template = try await template()
        let shared = template == nil ? ByteCount(0) : try await pool.run { ProcessUsage.mappedMemory(pid: process.pid) }
        return VMMFigures(
            cpuTime: usage.cpuTime, residentMemory: usage.residentMemory, sharedMemory: shared, template: template,
            disks: try await diskTraffic())
    }

    private func diskTraffic() async throws -> [DiskFigures] {
        let pipe = "\(handle.runFolder)/\(FirecrackerPlaces.metricsPipe)"
        guard hasStarted, try await pool.run({ fileExists(pipe) }) else { return [] }
        // Firecracker refuses while the pipe is full, and the read below ends that.
        do { try await api.send(.flushMetrics, within: deadlines.request) } catch let error as CoveyError
            where error.code == .failure
        {}
        let lines = try await pool.run { try DiskCounters.read(pipe) }
        return counters.withLock { counters in
            counters.add(lines)
            return [counters.total]
        }
    }
}
