package import CoveyModel
internal import CoveyRepositories
package import CoveySystem
package import Logging
internal import Synchronization

/// A node's identity, settings and runtime facilities. It holds no store, and no adapter besides those in its gate.
package final class NodeContext: Sendable {
    package let id: NodeID
    package let layout: NodeLayout
    package let clock: NodeClock
    package let pool: BlockingPool
    package let logger: Logger
    let instance: InstanceID
    let bootID: String
    let settings: NodeSettings
    let faults: FaultPoints
    let makeSeed: @Sendable () -> [UInt8]
    let notes: DataNotes
    let gate: DeletionGate
    let leases = DiskLeases()
    let health = Mutex(NodeHealth())

    init(_ host: MachineHost) {
        id = host.node
        layout = host.layout
        notes = DataNotes(host.layout)
        gate = DeletionGate(host, notes: notes)
        clock = host.clock
        pool = host.pool
        logger = host.logger
        instance = host.instance
        bootID = host.bootID
        settings = host.settings
        faults = host.faults
        makeSeed = host.makeSeed
    }

    /// Notes that the other nodes have taken this one for silent.
    package func noteLapse() { health.withLock { $0.noteLapse(at: clock.uptime()) } }

    /// Handles changes until it is cancelled. A change that a store outage interrupts is handled again.
    func follow<Subject: Sendable>(
        _ changes: ChangeStream<Subject>, _ body: (Change<Subject>) async throws -> Void
    ) async throws {
        let iterator = changes.makeAsyncIterator()
        while let change = try await overOutages({ try await iterator.next() }) {
            try await overOutages { try await body(change) }
        }
    }

    /// Repeats an idempotent step until the store responds.
    @discardableResult
    @_semantics("optimize.sil.specialize.generic.never")
    func overOutages<T>(_ body: () async throws -> T) async throws -> T {
        var isLogged = false
        while true {
            do { return try await body() } catch let error as CoveyError where error.isOutage {
                if !isLogged { logger.warning("the store is unavailable", metadata: ["error": "\(error)"]) }
                isLogged = true
                try await clock.sleep(.seconds(1))
            }
        }
    }
}

extension CoveyError {
    /// Whether the store was unreachable, or the outcome of a write is unknown.
    var isOutage: Bool { code == .unavailable || code == .outcomeUnknown }
}

extension InstanceID {
    /// The uid and gid of a slot's VMM. Each instance has 65,536, far above those of users.
    func user(slot: Int) -> UInt32 {
        let number = UInt32(description, radix: 16) ?? 0
        return 0x6000_0000 + (number % 8192) * 65536 + UInt32(slot % 65536)
    }

    /// The uid of the processes that hold template memory: the last slot, which no VM gets.
    package var memoryKeeperUser: UInt32 { user(slot: 65535) }

    /// The uid of the VMM that boots a boot template: the slot before it.
    var bootTemplateUser: UInt32 { user(slot: 65534) }

    /// The uid of the egress proxy.
    package var proxyUser: UInt32 { user(slot: 65533) }
}
