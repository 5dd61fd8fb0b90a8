internal import CoveyModel
internal import CoveyNetwork
internal import CoveySystem
internal import FoundationEssentials
internal import Synchronization

/// The connections that the firewall has denied. The kernel keeps them in sets, also while no daemon runs.
final class Refusals: Sendable {
    static let chain = "note_refusal"
    static let sets = ["refused4", "refused6"]
    private static let keptSeconds = 3600

    /// The sets, and the chain that fills them. Its rate limit keeps one VM from displacing the entries of others.
    static var declarations: [String] {
        var sets: [String] = []
        var rules: [String] = []
        for (version, ip) in [("4", "ip"), ("6", "ip6")] {
            let address = "ipv\(version)_addr"
            let options = "size 8192; flags dynamic,timeout; timeout \(keptSeconds)s;"
            sets.append("set refusal_rate\(version) { type \(address); \(options) }")
            sets.append(
                "set refused\(version) { type \(address) . \(address) . inet_proto . inet_service; \(options) }")
            rules.append(
                "meta l4proto { tcp, udp } update @refusal_rate\(version) { \(ip) saddr limit rate 5/second burst 50 packets } "
                    + "update @refused\(version) { \(ip) saddr . \(ip) daddr . meta l4proto . th dport }")
        }
        return sets + ["chain \(chain) {"] + rules + ["}"]
    }

    private struct Owner {
        let key: InterfaceKey
        /// Earlier entries are those of the address's former owner.
        let since: Timestamp
    }

    private let table: String
    private let owners = Mutex<[IPAddress: Owner]?>(nil)

    init(_ names: HostNames) { table = names.table }

    /// Notes who has which addresses now. The interfaces of the first call were adopted, and keep their entries.
    func assign(_ addresses: [InterfaceKey: [IPAddress]]) {
        owners.withLock { owners in
            let since = owners == nil ? Timestamp(milliseconds: 0) : wallClockTime()
            var current: [IPAddress: Owner] = [:]
            for (key, own) in addresses {
                for address in own {
                    current[address] = owners?[address]?.key == key ? owners?[address] : Owner(key: key, since: since)
                }
            }
            owners = current
        }
    }

    /// Removes the entries from the kernel. Blocks.
    ///
    /// - Parameter name: The name for which an interface was given an address.
    func take(name: (IPAddress, InterfaceKey) -> String?) throws -> [MachineID: [ConnectionRecord]] {
        guard let owners = owners.withLock({ $0 }), !owners.isEmpty else { return [:] }
        var records: [MachineID: [ConnectionRecord]] = [:]
        var script = ""
        for set in Self.sets {
            let now = wallClockTime()
            for element in try elements(of: set) {
                let key = element.val.concat
                // Added first, because it may expire meanwhile.
                for verb in ["add", "delete"] { script += "\(verb) element inet \(table) \(set) { \(key.text) }\n" }
                let time = now.advanced(by: .seconds((element.expires ?? 0) - Self.keptSeconds))
                guard let owner = owners[key.source], time >= owner.since else { continue }
                let attempt = ConnectionAttempt(
                    key.transport == 6 ? "tcp" : "udp", .denied, name: name(key.target, owner.key), address: key.target,
                    port: key.port)
                records[owner.key.machine, default: []].append(ConnectionRecord(attempt, at: time))
            }
        }
        guard !script.isEmpty else { return [:] }
        let output = try HostProgram.nft.run(["-f", "-"], input: Array(script.utf8))
        guard output.isSuccess else { throw Firewall.refused(output.errors) }
        return records
    }

    private func elements(of set: String) throws -> [SetListing.Element] {
        let output = try HostProgram.nft.run(["-j", "-p", "list", "set", "inet", table, set])
        guard output.isSuccess else { throw Firewall.refused(output.errors) }
        return try JSONDecoder().decode(SetListing.self, from: Data(output.text)).nftables.flatMap {
            $0.set?.elem ?? []
        }.map(\.elem)
    }
}

/// Source: libnftables-json(5).
private struct SetListing: Decodable {
    struct Item: Decodable { let set: Members? }
    struct Members: Decodable { let elem: [Member]? }
    struct Member: Decodable { let elem: Element }
    struct Value: Decodable { let concat: Key }

    struct Element: Decodable {
        let val: Value
        let expires: Int?
    }

    struct Key: Decodable {
        let source: IPAddress
        let target: IPAddress
        let transport: UInt8
        let port: UInt16

        init(from decoder: any Decoder) throws {
            var parts = try decoder.unkeyedContainer()
            source = try parts.decode(IPAddress.self)
            target = try parts.decode(IPAddress.self)
            transport = try parts.decode(UInt8.self)
            port = try parts.decode(UInt16.self)
        }

        var text: String { "\(source) . \(target) . \(transport) . \(port)" }
    }

    let nftables: [Item]
}
