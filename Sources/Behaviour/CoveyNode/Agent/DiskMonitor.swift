internal import CoveyModel
internal import CoveySystem
internal import Logging
internal import Synchronization

/// Knows whether the node's disk is full, and refills the reserve when it is not.
final class DiskMonitor: Sendable {
    /// How often the free space is read.
    static let interval = Duration.seconds(2)

    private let node: NodeContext
    private let diskLeft: (@Sendable () throws -> ByteCount)?
    private let reserve: DiskReserve?
    private let full = Atomic(false)

    init(_ node: NodeContext, diskLeft: (@Sendable () throws -> ByteCount)?, reserve: DiskReserve?) {
        self.node = node
        self.diskLeft = diskLeft
        self.reserve = reserve
    }

    var isFull: Bool { full.load(ordering: .relaxed) }

    /// Releases reserved space if the disk is full. Returns whether it did.
    @discardableResult
    func makeRoom(for purpose: DiskReserve.Purpose) async throws -> Bool {
        guard let reserve else { return false }
        return try await node.pool.run { reserve.makeRoom(for: purpose) }
    }

    /// Runs until it is cancelled.
    ///
    /// - Parameters:
    ///   - changed: Called when ``isFull`` has changed.
    ///   - collect: Removes garbage; called at every check that finds the disk full.
    func run(changed: () -> Void, collect: () async throws -> Void) async throws {
        guard let diskLeft else { return }
        while true {
            do {
                let isFull = try await node.pool.run { try diskLeft() } < DiskReserve.fullBelow
                if full.exchange(isFull, ordering: .relaxed) != isFull {
                    node.logger.log(
                        level: isFull ? .error : .notice, isFull ? "the disk is full" : "the disk has space")
                    changed()
                }
                if isFull { try await collect() }
                try await node.pool.run { [reserve] in try reserve?.refill() }
            } catch let error as SystemError {
                node.logger.debug("cannot check the disk's free space", metadata: ["error": "\(error)"])
            }
            try await node.clock.sleep(Self.interval)
        }
    }
}
