internal import CoveyBuild
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Logging

/// Relays the Docker socket of each container that mounts one to a listener whose callers are guests.
final class GuestSockets: Sendable {
    /// That listener.
    let socket: String
    private let logger: Logger
    private let wanted = Guarded(Set<MachineID>())
    private let changes = Signal()

    init(socket: String, logger: Logger) { (self.socket, self.logger) = (socket, logger) }

    /// Serves a container's socket until the container is deleted, or runs on another node.
    func serve(_ id: MachineID) {
        wanted.use { _ = $0.insert(id) }
        changes.notify()
    }

    /// Runs until it is cancelled.
    func run(_ client: CoveyClient, isCluster: Bool) async {
        let (updates, served) = (changes.subscribe(), Guarded(Set<MachineID>()))
        await withDiscardingTaskGroup { group in
            group.addTask { await self.retrying { try await self.find(client, keepsWatching: isCluster) } }
            for await _ in updates {
                for id in wanted.use({ exchange(&$0, with: []) }) where served.use({ $0.insert(id).inserted }) {
                    group.addTask {
                        await self.retrying { try await self.relay(id, client) }
                        served.use { _ = $0.remove(id) }
                    }
                }
            }
        }
    }

    /// Serves the containers that are on this node, and optionally those that arrive later.
    private func find(_ client: CoveyClient, keepsWatching: Bool) async throws {
        let node = try await client.nodes.local().metadata.id
        @Sendable func consider(_ machine: VirtualMachine) {
            guard machine.metadata.isDockers, machine.spec.runtime?.dockerSocket != nil else { return }
            if machine.status.node ?? node == node { serve(machine.metadata.id) }
        }
        guard keepsWatching else {
            for machine in try await client.machines.list(labels: [dockerLabel: ""]) { consider(machine) }
            return
        }
        try await client.machines.watch { event -> Void? in
            if case .changed(let machine) = event { consider(machine) }
            return nil
        }
    }

    /// Returns when the container is gone or runs on another node, and throws when its run ends.
    private func relay(_ id: MachineID, _ client: CoveyClient) async throws {
        guard
            let machine = try await client.machines.watchUntil(
                id, until: { $0.status.phase == .running && $0.isReady }),
            let path = machine.spec.runtime?.dockerSocket,
            try await client.nodes.local().metadata.id == machine.status.node
        else { return }
        let reactor = try Reactor()
        defer { reactor.shutdown() }
        try await client.streams.serve("\(id)", at: .socket(path)) { [socket] guest, first in
            let host = try await ByteStream.connect(to: socket, reactor: reactor)
            try await untilFirst {
                try await host.write(first)
                while let bytes = try await guest.read() { try await host.write(bytes) }
                host.endOutput()
                try await waitForCancellation()
            } or: {
                while let bytes = try await host.read().unlessEmpty { try await guest.write(bytes) }
                try await guest.close()
            }
        }
    }

    private func retrying(_ body: () async throws -> Void) async {
        while !Task.isCancelled {
            do { return try await body() } catch {
                logger.debug("a guest's Docker socket is not served", metadata: ["error": "\(error)"])
                // No event says that the cause has gone.
                try? await Task.sleep(for: .seconds(1))
            }
        }
    }
}
