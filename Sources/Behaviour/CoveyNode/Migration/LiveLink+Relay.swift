internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import Synchronization

extension LiveLink {
    private static let silenceLimit = Duration.seconds(20)

    /// Runs `body`, and tells the other side every second that this one is still there.
    func keptAlive(_ clock: NodeClock, _ body: @escaping @Sendable () async throws -> Void) async throws {
        try await alongside(body) {
            while true {
                try await send(.alive)
                try await clock.sleep(.seconds(1))
            }
        }
    }

    /// The next part that is not for a VMM. Those before it are written to `channels`.
    func receive(relayingTo channels: [ByteStream] = [], window: MemoryWindow? = nil) async throws -> LivePart {
        try await withStallLimit(Self.silenceLimit, "the other node") { progressed in
            while let part = try await next() {
                progressed()
                switch part {
                case .alive: continue
                case .relayed(let channel, let bytes) where channels.indices.contains(channel):
                    try await channels[channel].write(bytes)
                    if channel == 0 { try await send(.consumed(bytes.count)) }
                case .consumed(let count): window?.release(count)
                default: return part
                }
            }
            throw CoveyError(.unavailable, "the migration was interrupted")
        }
    }

    /// Errors: ``ErrorCode/corrupt`` if the next part is another.
    func expect(_ part: LivePart, relayingTo channels: [ByteStream] = [], window: MemoryWindow? = nil) async throws {
        guard try await receive(relayingTo: channels, window: window) == part else { throw Self.unexpected }
    }

    /// The next part of the files, which the other VMM's last words may precede.
    func receiveCopy() async throws -> CopyPart {
        while true {
            switch try await receive() {
            case .copy(let part): return part
            case .relayed: continue
            default: throw Self.unexpected
            }
        }
    }

    /// Sends what a VMM writes to a channel, until it closes that.
    func forward(_ channels: [ByteStream], _ index: Int, window: MemoryWindow? = nil) async throws {
        while case let bytes = try await channels[index].read(limit: 256 << 10), !bytes.isEmpty {
            try await window?.take(bytes.count)
            try await send(.relayed(channel: index, bytes))
        }
    }

    /// Forwards the channels of the disks.
    func forwardDisks(_ channels: [ByteStream]) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for index in channels.indices.dropFirst() { group.addTask { try await forward(channels, index) } }
        }
    }

    static var unexpected: CoveyError { CoveyError(.corrupt, "the other node sent an unexpected part of a migration") }
}

/// Bounds the memory that is on its way. QEMU stops the guest once it has written nearly all, and whatever is still in the
/// connection's far larger buffers then adds to the pause.
final class MemoryWindow: Sendable {
    private static let size = 512 << 10

    private let inFlight = Atomic(0)
    private let released = Signal()

    /// Errors: ``ErrorCode/deadline``.
    func take(_ count: Int) async throws {
        if inFlight.load(ordering: .acquiring) >= Self.size {
            try await released.wait(.seconds(60), "sending the VM's memory") { () -> Void? in
                self.inFlight.load(ordering: .acquiring) < Self.size ? () : nil
            }
        }
        inFlight.add(count, ordering: .acquiringAndReleasing)
    }

    func release(_ count: Int) {
        inFlight.subtract(count, ordering: .acquiringAndReleasing)
        released.notify()
    }
}

/// Runs `main`, and `background` for at most as long. The first error of either ends both.
func alongside(
    _ main: @escaping @Sendable () async throws -> Void, _ background: @escaping @Sendable () async throws -> Void
) async throws {
    try await withThrowingTaskGroup(of: Bool.self) { group in
        group.addTask {
            try await main()
            return true
        }
        group.addTask {
            try await background()
            return false
        }
        defer { group.cancelAll() }
        while try await group.next() == false {}
    }
}
