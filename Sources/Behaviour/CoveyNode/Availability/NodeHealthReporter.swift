internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import FoundationEssentials
internal import Logging
internal import Synchronization

/// Keeps the node's `Schedulable` condition in line with its ``NodeHealth``.
struct NodeHealthReporter: Sendable {
    let node: NodeContext
    let nodes: Nodes
    let fencing: Fencing
    let memoryLeft: @Sendable () throws -> ByteCount?

    /// Runs until it is cancelled.
    func run() async throws {
        do { try await recallFencings() } catch {
            try Task.checkCancellation()
            node.logger.warning("cannot record the node's epoch", metadata: ["error": "\(error)"])
        }
        var stored: String?
        while true {
            do { stored = try await report(unless: stored) } catch {
                try Task.checkCancellation()
                node.logger.debug("cannot report the node's health", metadata: ["error": "\(error)"])
            }
            try await node.clock.sleep(.seconds(2))
        }
    }

    private func recallFencings() async throws {
        guard let epoch = try await node.overOutages({ try await fencing.beat(node.id) })?.epoch else { return }
        try await node.pool.run { [path = node.layout.lastEpoch] in
            // It is only a hint, so a missing or damaged file starts the count again.
            let last = try? JSONDecoder().decode(NodeHealth.LastEpoch.self, from: Data(try readFile(path)))
            let next = node.health.withLock {
                $0.noteEpoch(epoch, after: last, sinceBoot: bootTime(), at: node.clock.uptime())
            }
            try writeFileAtomically(path, Array(try JSONEncoder().encode(next)))
        }
    }

    /// Returns the reason that is stored.
    private func report(unless stored: String?) async throws -> String? {
        let (disk, memory) = try await node.pool.run { (try freeSpace(in: node.layout.machines), try memoryLeft()) }
        let trouble = node.health.withLock { $0.trouble(disk: disk, memory: memory, at: node.clock.uptime()) }
        guard trouble?.reason != stored else { return stored }
        try await nodes.updateStatus(node.id) { [now = node.clock.now()] status in
            guard let trouble else { return status.conditions.clear(.schedulable) }
            status.conditions.set(
                Condition(
                    type: .schedulable, state: .no, reason: trouble.reason, message: trouble.message,
                    since: now))
        }
        return trouble?.reason
    }
}
