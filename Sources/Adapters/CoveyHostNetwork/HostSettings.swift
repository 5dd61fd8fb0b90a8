internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials
internal import Glibc

/// A setting of the kernel's network, in the namespace of the calling thread. Source: `Documentation/networking/ip-sysctl.rst`.
struct HostSetting: Hashable, Sendable {
    /// Its path below `/proc/sys`.
    let key: String

    /// The setting of a path.
    init(_ key: String) { self.key = key }

    /// Its value; nil where there is none.
    var value: String? {
        guard let text = try? readText("/proc/sys/\(key)") else { return nil }
        return String(text.prefix { $0 != "\n" })
    }

    /// Sets it, where it is another.
    func set(_ value: String) throws(SystemError) {
        if self.value == value { return }
        let file = try openFile("/proc/sys/\(key)", .writeOnly)
        try writeAll(file.raw, Array(value.utf8))
    }

    /// Whether the kernel has IPv6 at all.
    static var hasIPv6Tree: Bool { fileExists("/proc/sys/net/ipv6/conf/all/disable_ipv6") }

    /// Whether IPv6 can be carried.
    static var hasIPv6: Bool { HostSetting("net/ipv6/conf/all/disable_ipv6").value == "0" }

    /// The setting of every link, `all` and `default`.
    static func ofLinks(_ version: String, _ name: String) throws(SystemError) -> [HostSetting] {
        try listFolder("/proc/sys/net/\(version)/conf").map { HostSetting("net/\(version)/conf/\($0)/\(name)") }
    }

    /// The link that it is of; nil for another setting.
    var link: String? {
        let parts = key.split(separator: "/")
        guard parts.count == 5, parts[2] == "conf", parts[3] != "all", parts[3] != "default" else { return nil }
        return String(parts[3])
    }
}

/// Links of the host between which one address family was not forwarded. The firewall keeps it that way.
struct UnforwardedLinks: Hashable, Sendable {
    let isVersion6: Bool
    let from: [String]
    let to: [String]
    /// Whether a link that appears later would not have forwarded either.
    let coversNewLinks: Bool
}

/// Settings of the host that we changed, with what they were before, in a file: written before the change.
struct HostSettings: Sendable {
    /// What stands in the file.
    struct Record: Codable, Hashable, Sendable {
        /// A setting that was changed, or changes with one that was.
        struct Entry: Codable, Hashable, Sendable {
            var key: String
            var before: String
        }

        var version = 1
        /// The boot in which it was changed: another one knows nothing of it.
        var boot: String
        /// In the order in which they are put back.
        var entries: [Entry] = []
        /// Unused; earlier releases require the key.
        var quiet: [String] = []
    }

    private static let forwarding4 = HostSetting("net/ipv4/ip_forward")
    private static let forwarding6 = HostSetting("net/ipv6/conf/all/forwarding")

    private let path: String
    private(set) var record: Record

    /// Reads the record of a folder. What cannot be read is moved aside, and said by `onProblem`.
    init(folder: String, onProblem: (String) -> Void) throws {
        path = "\(folder)/network-settings.json"
        record = Record(boot: try currentBootID())
        guard fileExists(path) else { return }
        do {
            let read = try JSONDecoder().decode(Record.self, from: Data(try readFile(path, limit: 4 << 20)))
            if read.boot == record.boot { record = read }
        } catch is DecodingError {
            let aside = try moveAside(path) ?? path
            onProblem("the saved original network settings of the host cannot be read: see \(aside)")
        }
    }

    /// What the host did not forward before Covey turned forwarding on, for each address family.
    var unforwarded: [UnforwardedLinks] {
        [false, true].compactMap { isVersion6 in
            let prefix = isVersion6 ? "net/ipv6/" : "net/ipv4/"
            let links = record.entries.compactMap { entry -> (name: String, before: String)? in
                guard entry.key.hasPrefix(prefix), entry.key.hasSuffix("/forwarding"),
                    let link = HostSetting(entry.key).link, link != "lo"
                else { return nil }
                return (link, entry.before)
            }
            // IPv4 is forwarded from each link that has the setting. IPv6 has only the global one.
            let sources = links.filter { isVersion6 || $0.before == "0" }.map(\.name)
            let ofNewLinks = prefix + (isVersion6 ? "conf/all/forwarding" : "conf/default/forwarding")
            let coversNewLinks = record.entries.contains(Record.Entry(key: ofNewLinks, before: "0"))
            guard coversNewLinks || !sources.isEmpty else { return nil }
            return UnforwardedLinks(
                isVersion6: isVersion6, from: sources, to: links.map(\.name), coversNewLinks: coversNewLinks)
        }
    }

    /// Saves what ``forward(version6:)`` will change. `isOurs` tells our own links, which need no record.
    mutating func prepareForwarding(version6: Bool, isOurs: (String) -> Bool) throws {
        var changing: [HostSetting] = []
        if Self.forwarding4.value != "1" {
            // The kernel changes the others along with it (inet_forward_change).
            changing += [Self.forwarding4, HostSetting("net/ipv4/conf/all/accept_redirects")]
            changing += try HostSetting.ofLinks("ipv4", "forwarding")
        }
        if version6, Self.forwarding6.value != "1" {
            changing += try [Self.forwarding6] + HostSetting.ofLinks("ipv6", "forwarding")
            changing += try HostSetting.ofLinks("ipv6", "accept_ra").filter { $0.link != nil && $0.value == "1" }
        }
        guard !changing.isEmpty else { return }
        try note(changing.filter { $0.link.map { !isOurs($0) } ?? true })
    }

    /// Turns forwarding on.
    func forward(version6: Bool) throws {
        try Self.forwarding4.set("1")
        guard version6, Self.forwarding6.value != "1" else { return }
        // A router does not listen to routers, unless it is told to: the host keeps the default route that it was given.
        for entry in record.entries where entry.key.hasSuffix("/accept_ra") {
            let setting = HostSetting(entry.key)
            if setting.value == "1" { try setting.set("2") }
        }
        try Self.forwarding6.set("1")
    }

    private mutating func note(_ settings: [HostSetting]) throws {
        for setting in settings where !record.entries.contains(where: { $0.key == setting.key }) {
            guard let before = setting.value else { continue }
            record.entries.append(Record.Entry(key: setting.key, before: before))
        }
        try save()
    }

    private func save() throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        try writeFileAtomically(path, Array(try encoder.encode(record)))
    }

    /// Puts everything back, and forgets it. A link's setting whose link has gone is forgotten too.
    mutating func restore() throws {
        for entry in record.entries where HostSetting(entry.key).value != nil {
            try HostSetting(entry.key).set(entry.before)
        }
        record = Record(boot: record.boot)
        try removeFile(path)
    }
}
