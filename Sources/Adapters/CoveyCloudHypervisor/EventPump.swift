internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Synchronization

/// Reads what a VMM writes of its events, and waits for its end.
struct EventPump: Sendable {
    private let driver: CloudHypervisorDriver
    private let handle: MachineHandle
    private let sink: AsyncStream<VMMEvent>.Continuation
    private let isTakenOver: Bool

    init(
        _ driver: CloudHypervisorDriver, _ handle: MachineHandle, isTakenOver: Bool,
        _ sink: AsyncStream<VMMEvent>.Continuation
    ) {
        self.driver = driver
        self.handle = handle
        self.isTakenOver = isTakenOver
        self.sink = sink
    }

    /// Tells of events until the VMM has ended, or the task is cancelled.
    func run() async {
        let reader = EventReader()
        // A daemon before this one told of the rest.
        if isTakenOver { await read(reader, telling: false) }
        let end = await withTaskGroup(of: Optional<Ending>.self) { group in
            group.addTask { await follow(reader) }
            group.addTask { await waitForEnd() }
            // A log that cannot be followed ends alone; the process's end is waited for in any case.
            for await next in group {
                guard let next else { continue }
                group.cancelAll()
                return Optional(next)
            }
            return nil
        }
        guard let end else { return }
        await read(reader, telling: true)
        if end.status == .exited(0), !reader.isAtEnd { sink.yield(.guestPoweredOff) }
        sink.yield(.exited(end.status))
    }

    private func follow(_ reader: EventReader) async -> Ending? {
        do {
            let watch = try FileWatch(folder: parentFolder(handle.controlSocket), reactor: driver.reactor)
            await read(reader, telling: true)
            while !Task.isCancelled {
                try await watch.changed()
                await read(reader, telling: true)
            }
        } catch {
            // Without a watch the end alone is told, and the log read then.
        }
        return nil
    }

    /// Tells of what was written since the last time.
    private func read(_ reader: EventReader, telling: Bool) async {
        let log: [UInt8]
        do { log = try await driver.log(handle) } catch { return }
        for step in reader.take(EventLog.names(in: log), telling: telling) {
            switch step {
            case .tell(let event): sink.yield(event)
            case .end: await endVMM()
            }
        }
    }

    /// Ends a VMM whose guest has reset itself: one that does not take the request is killed. A supervisor that is away
    /// is asked again, until the end has come.
    private func endVMM() async {
        let api = CloudHypervisorAPI(socket: handle.controlSocket, reactor: driver.reactor)
        let name = handle.processName
        while !Task.isCancelled {
            do { return try await api.shutDownVMM() } catch {}
            do {
                return try await withWorkDeadline(driver.deadlines.supervisor, "killing \(name)") { [driver] in
                    try await driver.supervisor.kill(name)
                }
            } catch let error as CoveyError where error.code == .notFound { return } catch {}
            // Neither tells when it is back; the asking ends with this watch.
            do { try await Task.sleep(for: Self.pause) } catch { return }
        }
    }

    private static let pause = Duration.seconds(1)
    private static let turn = Duration.seconds(3600)

    private struct Ending: Sendable {
        var status: ProcessExit?
    }

    /// A supervisor that cannot be reached is asked again, seldomer each time, since the process may go on without it.
    private func waitForEnd() async -> Ending? {
        var pause = Duration.milliseconds(50)
        while !Task.isCancelled {
            do {
                // The deadline is only for the cancelling of one who waits on a supervisor that ignores it.
                let end = try await withDeadline(Self.turn, "waiting for \(handle.processName) to exit") {
                    [driver, handle] in
                    try await driver.supervisor.waitForExit(handle.processName)
                }
                switch end {
                case .known(let status): return Ending(status: status)
                case .unknown: return Ending(status: nil)
                }
            } catch let error as CoveyError where error.code == .deadline {
                continue
            } catch let error as CoveyError where error.code == .notFound {
                return Ending(status: nil)
            } catch {
                // The guard is away for a moment, and no event tells when it is back.
                do { try await Task.sleep(for: pause) } catch { return nil }
                pause = min(pause * 2, .seconds(2))
            }
        }
        return nil
    }
}

/// Where the reading of a VMM's events stands.
private final class EventReader: Sendable {
    private struct State {
        var seen = 0
        var reading = EventReading()
    }

    private let state = Mutex(State())

    /// Whether the last event has come.
    var isAtEnd: Bool { state.withLock { $0.reading.isEnding } }

    /// The steps of what is new among all events of the log. Without `telling`, only an end counts.
    func take(_ names: [String], telling: Bool) -> [EventReading.Step] {
        state.withLock { state in
            let new = names.dropFirst(state.seen)
            state.seen = max(state.seen, names.count)
            return new.filter { telling || EventReading.ends.contains($0) }.flatMap { state.reading.take($0) }
        }
    }
}
