internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Below the ports that Covey publishes, and below the kernel's ephemeral range, where any client may take a port.
private let testPorts: Range<UInt16> = 13000..<17000
/// No test listens here. A UDP socket on this address tells other tests, of any process, that its port is reserved.
private let reservations = IPAddress.v4(IPv4Address(bits: 0x7FFF_FF01))
private let everyAddress = IPAddress.v4(IPv4Address(bits: 0))

/// Reserves consecutive ports until the process ends, and returns the first.
///
/// Use it for a server that binds later, or again after a restart. A socket that stays open can bind port 0.
package func reservePorts(_ count: UInt16 = 1) throws -> UInt16 {
    for _ in 0..<100 {
        let first = UInt16.random(in: testPorts.dropLast(Int(count)))
        if try (first..<first + count).allSatisfy(reserve) { return first }
    }
    throw CoveyError(.exhausted, "found no \(count) consecutive free ports in \(testPorts)")
}

private func reserve(_ port: UInt16) throws -> Bool {
    do throws(SystemError) {
        let reservation = try bindUDP(SocketEndpoint(reservations, port: port))
        try listenTCP(SocketEndpoint(everyAddress, port: port)).close()
        _ = reservation.release()
        return true
    } catch {
        guard error.isErrno(EADDRINUSE) else { throw error }
        return false
    }
}
