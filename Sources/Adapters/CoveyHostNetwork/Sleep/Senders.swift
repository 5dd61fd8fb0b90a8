internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Who has sent traffic to the watched taps. The kernel notes it in a set, also while no daemon runs.
enum Senders {
    static let watchedSet = "watched"
    static let set = "senders"

    /// Its rule in the bridge table's postrouting chain. A frame that is only flooded to a tap does not count.
    static let rule = "oifname . ether daddr @\(watchedSet) jump note_sender"

    static let declarations = [
        "set \(set) { type ifname . ether_addr; size 65535; flags dynamic; }",
        "chain note_sender {",
        "tcp flags & rst == rst return",
        "meta l4proto { tcp, udp } th sport != { 53, 123 } add @\(set) { oifname . ether saddr }",
        "}",
    ]

    /// Removes the entries from the kernel, and returns them. Blocks.
    static func take(from table: String) throws -> [(tap: String, sender: MACAddress)] {
        var socket = try NetlinkSocket(.netfilter)
        let keys: [[ArraySlice<UInt8>]]
        do throws(SystemError) {
            keys = try socket.dump(FirewallUpdate.listing(of: set, .bridged, in: table), set, FirewallUpdate.keys)
        } catch {
            // A host without networks has no table.
            guard error.isErrno(ENOENT) else { throw error }
            return []
        }
        let entries = keys.joined().filter { $0.count >= 22 }.map { key in
            (
                tap: String(decoding: key.prefix(16).prefix { $0 != 0 }, as: UTF8.self),
                sender: MACAddress(bits: key.dropFirst(16).prefix(6).reduce(0) { $0 << 8 | UInt64($1) })
            )
        }
        let elements = entries.map { FirewallElement(family: .bridged, set: set, key: [.interface($0), .mac($1)]) }
        // One batch must fit into the socket's buffer.
        for start in stride(from: 0, to: elements.count, by: 512) {
            try FirewallUpdate.apply(elements.dropFirst(start).prefix(512).map(FirewallUpdate.delete), to: table)
        }
        return entries
    }
}
