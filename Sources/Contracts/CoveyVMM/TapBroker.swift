internal import CCovey
internal import CoveyModel
package import CoveySystem
internal import Glibc

/// Opens taps for a jailed VMM that takes them only by name.
///
/// Its `TUNSETIFF` waits for the broker, which replaces the descriptor by the open tap. So the VMM needs neither the host's
/// network namespace nor `/dev/net/tun`. After the launch the call fails.
package struct TapBroker: Sendable {
    /// The name that stands for ``InterfacePlan/unplugged``.
    package static let unplugged = "unplugged"

    /// The VMM's end of ``Jail/tapChannel``.
    package let channel: SharedDescriptor
    private let socket: SharedDescriptor
    private let names: Set<String>
    private let reactor: Reactor
    private let pool: BlockingPool

    package init(for interfaces: [InterfacePlan], reactor: Reactor, pool: BlockingPool) throws {
        var pair = try socketPair(.packets)
        socket = SharedDescriptor(pair.takeFirst())
        channel = SharedDescriptor(pair.takeSecond())
        try setNonBlocking(socket.raw)
        names = Set(interfaces.map(\.brokeredName))
        self.reactor = reactor
        self.pool = pool
    }

    /// Serves a VMM that has been spawned while `configure` runs. Errors: its own, and those of ``Tap/open(_:)``.
    package func serve(during configure: @escaping @Sendable () async throws -> Void) async throws {
        guard let raw = try receivePacket(socket.raw, limit: 1)?.descriptors.first else { return try await configure() }
        let listener = SharedDescriptor(FileDescriptor(owning: raw))
        try await untilFirst(configure) {
            repeat { try await reactor.readable(listener.raw) } while try await pool.run({ try answer(listener) })
            // The VMM has exited, which its configuration will report.
            try await waitForCancellation()
        }
    }

    /// Returns false if no request waits. Blocks.
    private func answer(_ listener: SharedDescriptor) throws -> Bool {
        var request = covey_tap_request()
        guard covey_take_tap_request(listener.raw, &request) == 0 else {
            guard errno == ENOENT || errno == ESRCH else { throw SystemError("read", "the VMM's request for a tap") }
            return false
        }
        let name = withUnsafeBytes(of: request.name) { String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self) }
        let tap = names.contains(name) ? try open(name) : nil
        try check("ioctl SECCOMP_IOCTL_NOTIF_ADDFD") {
            covey_answer_tap_request(listener.raw, &request, tap?.raw ?? -1)
        }
        withExtendedLifetime(tap) {}
        return true
    }

    private func open(_ name: String) throws -> SharedDescriptor {
        guard name == Self.unplugged else { return SharedDescriptor(try Tap.open(name)) }
        return SharedDescriptor(FileDescriptor(owning: try check("TUNSETIFF", name) { covey_open_unplugged_tap() }))
    }
}

extension InterfacePlan {
    /// The name that a ``TapBroker`` is asked for.
    package var brokeredName: String { self == .unplugged ? TapBroker.unplugged : tap }
}
