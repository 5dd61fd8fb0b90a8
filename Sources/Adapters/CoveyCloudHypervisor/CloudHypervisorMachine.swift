internal import CoveyModel
internal import CoveySystem
package import CoveyVMM

/// A Cloud Hypervisor that this daemon speaks to; each request has a connection of its own.
///
/// Its events end with ``VMMEvent/exited(_:)``, or without it after ``detach()``. At most 64 wait for the reader;
/// then the oldest are lost, never the last.
package final class CloudHypervisorMachine: PausableVMM {
    package let handle: MachineHandle
    package let events: AsyncStream<VMMEvent>

    let driver: CloudHypervisorDriver
    let api: CloudHypervisorAPI
    private let pump: Task<Void, Never>

    /// Listens to a VMM. `first` is what the reader of ``events`` is told before anything else; nil is one that was just
    /// started.
    init(_ driver: CloudHypervisorDriver, _ handle: MachineHandle, first: VMMEvent?) {
        self.handle = handle
        self.driver = driver
        api = CloudHypervisorAPI(socket: handle.controlSocket, reactor: driver.reactor)
        let (events, sink) = AsyncStream.makeStream(of: VMMEvent.self, bufferingPolicy: .bufferingNewest(64))
        self.events = events
        if let first { sink.yield(first) }
        pump = Task { [driver, handle] in
            await EventPump(driver, handle, isTakenOver: first != nil, sink).run()
            sink.finish()
        }
    }

    deinit { pump.cancel() }

    /// Boots what was only created: from then on it is paused and goes on.
    package func resume() async throws {
        switch try await api.info().state {
        case .created, .shutdown: try await api.boot(within: driver.deadlines.ready)
        case .paused: try await api.resume()
        case .running: break
        }
    }

    package func pause() async throws {
        switch try await api.info().state {
        case .running: try await api.pause()
        // Its CPUs stand still.
        case .created, .shutdown, .paused: break
        }
    }

    package func powerDown() async throws { try await api.pressPowerButton() }

    /// The VMM's own word for its machine's state.
    func state() async throws -> MachineState { try await api.info().state }

    package func detach() async {
        pump.cancel()
        await pump.value
    }
}
