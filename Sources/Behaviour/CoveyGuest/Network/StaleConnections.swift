internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// TCP connections of a machine whose addresses were changed under it: a copy has those of its source, which go on
/// there. Source: sock_diag(7), `linux/inet_diag.h`, `SOCK_DESTROY`.
enum StaleConnections {
    private static let byFamily: UInt16 = 20
    private static let destroy: UInt16 = 21
    private static let versions: [Int32] = [AF_INET, AF_INET6]
    /// All that is open or about to be: not closed (7), waiting for its time (6) or listening (10).
    private static let open: UInt32 = [1, 2, 3, 4, 5, 8, 9, 11, 12].reduce(0) { $0 | 1 << $1 }

    /// A connection, as the kernel names it.
    struct Connection: Equatable {
        /// Which version's socket it is.
        var family: UInt8
        /// Ports, addresses, link and cookie, as they came.
        var identity: [UInt8]

        /// Reads what follows a message's head. Nil where it is cut off.
        init?(_ body: ArraySlice<UInt8>) {
            guard body.count >= 52, let family = body.first else { return nil }
            self.family = family
            identity = Array(body[(body.startIndex + 4)..<(body.startIndex + 52)])
        }

        /// The 4 or 16 octets of its own end; those of IPv4 also where its socket is of both versions.
        var local: [UInt8] { address(at: 4) }
        var remote: [UInt8] { address(at: 20) }

        private func address(at offset: Int) -> [UInt8] {
            let octets = Array(identity[offset..<offset + 16])
            if Int32(family) == AF_INET { return Array(octets.prefix(4)) }
            let isMapped = octets.prefix(12).elementsEqual([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xFF, 0xFF])
            return isMapped ? Array(octets.suffix(4)) : octets
        }

        /// Whether its own end is at none of these addresses. Loopback always is, and so is an end that is nowhere yet.
        ///
        /// - Parameter peers: If its own end is one of them, the other must be too, or be the VM itself.
        func isStale(_ addresses: Set<[UInt8]>, peers: Set<[UInt8]> = []) -> Bool {
            let local = local
            if local.count == 4 && local.first == 127 || local.allSatisfy({ $0 == 0 }) { return false }
            if peers.contains(local), !peers.contains(remote), !addresses.contains(remote) { return true }
            return !addresses.contains(local)
        }
    }

    /// Ends all connections whose own end is no address of this machine any more: who reads or writes there is told at
    /// once. Nobody else hears of it: what would be sent has no address to come from, and none of its host's networks
    /// lets it out. Those of other network namespaces in the machine are left to them. Errors: ENOENT where the kernel
    /// lacks `inet_diag` or `tcp_diag`, EOPNOTSUPP where it was built without `SOCK_DESTROY`.
    static func end(peers: [IPAddress] = []) throws(SystemError) {
        // To ask for them loads two modules, for which each copy of a machine without any would stand still.
        guard ["tcp", "tcp6"].contains(where: { hasOpen("/proc/thread-self/net/\($0)") }) else { return }
        let addresses = Set(try RouteSocket().addresses().map(\.octets))
        let kept = Set(peers.map(\.octets))
        var socket = try NetlinkSocket(.socketDiagnostics)
        for version in versions {
            for connection in try connections(version) where connection.isStale(addresses, peers: kept) {
                do throws(SystemError) {
                    let header = request(connection.family, states: .max, connection.identity)
                    try socket.perform(
                        NetlinkMessage(type: destroy, flags: .acknowledge, header: header), "SOCK_DESTROY")
                } catch {
                    // It has ended meanwhile.
                    if ![ENOENT, ESTALE].contains(error.errno) { throw error }
                }
            }
        }
    }

    /// Whether one of the kernel's lists has an open connection; without the list there is none of its kind. Source: proc(5).
    static func hasOpen(_ path: String) -> Bool {
        do throws(SystemError) {
            return try readText(path).split(separator: "\n").dropFirst().contains { line in
                let state = line.split(separator: " ", maxSplits: 4).dropFirst(3).first.flatMap {
                    UInt32($0, radix: 16)
                }
                return state.map { $0 < 32 && open & 1 << $0 != 0 } ?? true
            }
        } catch {
            return !error.isErrno(ENOENT)
        }
    }

    private static func connections(_ version: Int32) throws(SystemError) -> [Connection] {
        func all() throws(SystemError) -> [Connection] {
            var socket = try NetlinkSocket(.socketDiagnostics)
            let header = request(UInt8(version), states: open, [UInt8](repeating: 0, count: 48))
            return try socket.dump(NetlinkMessage(type: byFamily, flags: .dump, header: header), "connections") {
                Connection($0.body)
            }
        }
        do throws(SystemError) { return try all() } catch {
            // The kernel loads both by itself where the machine has a modprobe that finds them.
            guard error.isErrno(ENOENT) else { throw error }
            for name in ["inet_diag", "tcp_diag"] {
                let path = "/lib/modules/\(MachineBoot.kernelRelease)/kernel/net/ipv4/\(name).ko"
                if fileExists(path) { MachineBoot.load(path) }
            }
            return try all()
        }
    }

    private static func request(_ family: UInt8, states: UInt32, _ identity: [UInt8]) -> [UInt8] {
        var body: [UInt8] = [family, UInt8(IPPROTO_TCP), 0, 0]
        body += states.native
        return body + identity
    }
}
