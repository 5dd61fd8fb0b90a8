internal import Configuration
internal import CoveyModel
internal import CoveySystem
internal import Synchronization

/// One setting, its value and where that came from.
package struct Setting: Hashable, Codable, Sendable {
    /// Its name.
    package var key: String
    /// Its value.
    package var value: String
    /// `default`, `flag`, `environment COVEY_…` or `file PATH:LINE`.
    package var source: String
    /// When a change takes effect: `reload`, once the daemon is told to read its configuration again; or `restart`.
    package var applies: String
    /// The environment variable that sets it.
    package var variable: String
    /// What it configures.
    package var description: String
}

/// A configuration, and for each setting where it came from.
package struct ResolvedConfiguration: Sendable {
    /// The values.
    package let configuration: DaemonConfiguration
    /// All settings in the order of their names.
    package let settings: [Setting]

    /// Reads flags, environment, file and defaults, the first that says something wins.
    ///
    /// - Parameters:
    ///   - root: The root folder of `--root`; nil takes `COVEY_ROOT`, else the host's folders.
    ///   - file: The file of `--config`; nil takes `COVEY_CONFIG`, else the one in its place if there is one.
    ///   - flags: Settings given as flags.
    ///   - environment: The process's environment.
    /// - Throws: ``ErrorCode/invalid`` naming the source for an unknown key or a bad value;
    ///   ``ErrorCode/notFound`` for a named file that is not there.
    package static func load(
        root: String? = nil, file: String? = nil, flags: [SettingKey: String] = [:], environment: [String: String]
    ) throws -> ResolvedConfiguration {
        let root = try absolute(root ?? environment["COVEY_ROOT"].flatMap { $0.isEmpty ? nil : $0 })
        let folders = Folders(root: root)
        let named = file ?? environment["COVEY_CONFIG"].flatMap { $0.isEmpty ? nil : $0 }
        let content = try ConfigurationFile.read(named ?? folders.configuration, required: named != nil)
        let reader = SettingReader(flags: flags, environment: environment, file: content, folders: folders)
        let configuration = DaemonConfiguration(
            folders: try reader.folders(), rateLimit: try reader.number(.apiRateLimit, 1...1_000_000),
            consoleLimit: try reader.size(.consoleLimit, .kibibytes(64)...(.gibibytes(64))),
            diskStrategy: try reader.word(.diskStrategy), imageMirror: try reader.text(.imageMirror),
            logLevel: try reader.word(.logLevel), logFormat: try reader.word(.logFormat),
            accel: try reader.word(.machineAccel), driver: try reader.word(.machineDriver),
            cpus: try reader.number(.machineCPUs, 1...1024),
            memory: try reader.size(.machineMemory, .mebibytes(64)...(.gibibytes(1024))),
            dockerMemory: try reader.size(.dockerMemory, .mebibytes(64)...(.gibibytes(1024))),
            e2bDomain: try reader.text(.e2bDomain),
            guardProgram: try reader.path(.programGuard), guestProgram: try reader.path(.programGuest),
            qemuProgram: try reader.path(.programQEMU),
            cloudHypervisorProgram: try reader.path(.programCloudHypervisor),
            registryAuthorities: try reader.path(.registryAuthorities),
            registryMirrors: try reader.mirrors(), registryPlainHTTP: try reader.registries(),
            socketGroup: try reader.text(.socketGroup), catalogs: try reader.catalogs(),
            catalogCA: try reader.path(.catalogCA), network: try reader.word(.networkMode),
            names: try reader.endpoint(.networkNames), resolvers: try reader.addresses(.networkResolvers),
            networkPool: try reader.ranges(.networkPool),
            taps: try reader.number(.networkTaps, 0...256), guestProxy: try reader.text(.guestProxy),
            guestKernelArguments: try reader.kernelArguments(),
            bootTemplates: try reader.number(.machineBootTemplates, 0...256),
            qemuIOThread: try reader.word(.qemuIOThread), qemuMultiQueue: try reader.word(.qemuMultiQueue),
            qemuVhostNet: try reader.word(.qemuVhostNet),
            trashHours: try reader.number(.trashHours, 0...8760),
            trashLimit: try reader.size(.trashLimit, .mebibytes(1)...(.gibibytes(1 << 20))),
            guestCA: try reader.path(.guestCA), guestEgressCA: try reader.word(.guestEgressCA),
            store: try reader.store(), nodeName: try reader.nodeName(),
            etcdListen: try reader.memberAddress(), etcdJoin: try reader.members(),
            etcdAuthority: try reader.path(.etcdAuthority), clusterTimeout: try reader.number(.clusterTimeout, 3...600),
            clusterWatchdog: try reader.path(.clusterWatchdog),
            remote: try reader.remoteAccess(), alertsWebhook: try reader.webhook())
        return ResolvedConfiguration(
            configuration: configuration, settings: try SettingKey.allCases.map { try reader.setting($0) })
    }

    private static func absolute(_ root: String?) throws -> String? {
        guard var root else { return nil }
        guard root.hasPrefix("/"), !root.split(separator: "/").contains("..") else {
            throw CoveyError(.invalid, "the root directory \(root) is not absolute", remedy: "use an absolute path")
        }
        while root.count > 1 && root.hasSuffix("/") { root.removeLast() }
        return root
    }
}

/// Reads settings by their type; every refusal names the source.
private struct SettingReader {
    private static let flagSource = "flag"
    private static let environmentSource = "environment"
    private static let fileSource = "file"
    private static let defaultSource = "default"

    /// Remembers which provider answered last.
    private final class Witness: AccessReporter {
        let last = Mutex<String?>(nil)

        func report(_ event: AccessEvent) {
            for answer in event.providerResults {
                if case .success(let result) = answer.result, result.value != nil {
                    return last.withLock { $0 = answer.providerName }
                }
            }
        }
    }

    private let reader: ConfigReader
    private let witness = Witness()
    private let file: ConfigurationFile
    private let root: Folders

    init(flags: [SettingKey: String], environment: [String: String], file: ConfigurationFile, folders: Folders) {
        self.file = file
        root = folders
        let variables = Dictionary(
            uniqueKeysWithValues: SettingKey.allCases.compactMap { key in
                environment[key.environmentVariable].map { (key, $0) }
            })
        let defaults = Dictionary(
            uniqueKeysWithValues: SettingKey.allCases.map { ($0, SettingReader.standard($0, folders)) })
        // An empty value is unset, except that an empty DNS address turns the listener off.
        func set(_ values: [SettingKey: String]) -> [SettingKey: String] {
            values.filter { !$0.value.isEmpty || $0.key == .networkNames || defaults[$0.key] == "" }
        }
        reader = ConfigReader(
            providers: [
                SettingReader.provider(SettingReader.flagSource, flags),
                SettingReader.provider(SettingReader.environmentSource, set(variables)),
                SettingReader.provider(SettingReader.fileSource, set(file.values.mapValues(\.text))),
                SettingReader.provider(SettingReader.defaultSource, defaults),
            ], accessReporter: witness)
    }

    func setting(_ key: SettingKey) throws -> Setting {
        let (value, source) = try raw(key)
        let shown: String = try key == .alertsWebhook ? webhook()?.description ?? "" : value
        return Setting(
            key: key.rawValue, value: shown, source: source, applies: key.isLive ? "reload" : "restart",
            variable: key.environmentVariable, description: key.explanation)
    }

    func folders() throws -> Folders {
        var folders = root
        folders.socket = try path(.socketPath) ?? root.socket
        return folders
    }

    func text(_ key: SettingKey) throws -> String? {
        let value = try raw(key).value
        return value.isEmpty ? nil : value
    }

    func path(_ key: SettingKey) throws -> String? {
        let (value, source) = try raw(key)
        guard !value.isEmpty else { return nil }
        guard value.hasPrefix("/") else { throw refusal(key, value, source, "is not an absolute path") }
        return value
    }

    func catalogs() throws -> [CatalogSource] {
        let (value, source) = try raw(.catalogSources)
        var found: [CatalogSource] = []
        for word in value.split(whereSeparator: \.isWhitespace) {
            do throws(CoveyError) { found.append(try CatalogSource(String(word))) } catch {
                var error = error
                error.message = "\(SettingKey.catalogSources.rawValue) from \(source): \(error.message)"
                throw error
            }
        }
        for name in found.map(\.name) where found.filter({ $0.name == name }).count > 1 {
            throw refusal(.catalogSources, value, source, "lists \(name) twice")
        }
        return found
    }

    func number(_ key: SettingKey, _ range: ClosedRange<Int>) throws -> Int {
        let (value, source) = try raw(key)
        guard let number = Int(value), range.contains(number) else {
            throw refusal(key, value, source, "is not a number from \(range.lowerBound) to \(range.upperBound)")
        }
        return number
    }

    func size(_ key: SettingKey, _ range: ClosedRange<ByteCount>) throws -> ByteCount {
        let (value, source) = try raw(key)
        guard let size = ByteCount(value), range.contains(size) else {
            var error = refusal(key, value, source, "is not a size from \(range.lowerBound) to \(range.upperBound)")
            if let bytes = Int64(value), let hint = ByteCount(bytes).missingUnitHint { error.remedy = hint }
            throw error
        }
        return size
    }

    func word<Word: RawRepresentable & CaseIterable>(_ key: SettingKey) throws -> Word where Word.RawValue == String {
        let (value, source) = try raw(key)
        guard let word = Word(ignoringCase: value) else {
            throw refusal(
                key, value, source, "is not one of \(Word.allCases.map(\.rawValue).joined(separator: ", "))")
        }
        return word
    }

    /// Addresses with commas between.
    func addresses(_ key: SettingKey) throws -> [IPAddress] {
        let (value, source) = try raw(key)
        return try list(value).map { text in
            guard let address = IPAddress(text) else { throw refusal(key, text, source, "is not an IP address") }
            return address
        }
    }

    func ranges(_ key: SettingKey) throws -> [AddressBlock] {
        let (value, source) = try raw(key)
        return try list(value).map { (text: String) throws -> AddressBlock in
            guard let range = AddressBlock(text), case .v4 = range.address, (8...24).contains(range.length) else {
                throw refusal(key, text, source, "is not an IPv4 range of /8 to /24, such as 10.200.0.0/16")
            }
            return range
        }
    }

    /// The kernel truncates its command line at 2,048 bytes, and the drivers need part of that.
    func kernelArguments() throws -> [String] {
        let line = try text(.guestKernelArguments) ?? ""
        guard line.utf8.count <= 512 else {
            throw CoveyError(
                .invalid, "guest.kernel-arguments is longer than 512 bytes", remedy: "remove some arguments")
        }
        return line.split(whereSeparator: \.isWhitespace).map(String.init)
    }

    /// `ADDRESS:PORT`, with brackets around IPv6; nil where it is empty.
    func endpoint(_ key: SettingKey) throws -> DaemonConfiguration.Endpoint? {
        let (value, source) = try raw(key)
        guard !value.isEmpty else { return nil }
        let bare = value.lastIndex(of: ":").map { (value[..<$0], value[value.index(after: $0)...]) }
        guard let (host, digits) = bare, let port = UInt16(digits), port > 0,
            let address = IPAddress(
                host.hasPrefix("[") && host.hasSuffix("]") ? String(host.dropFirst().dropLast()) : String(host))
        else { throw refusal(key, value, source, "is not ADDRESS:PORT") }
        return DaemonConfiguration.Endpoint(address: address, port: port)
    }

    /// Hosts of registries, as references name them.
    func registries() throws -> Set<String> {
        let (value, source) = try raw(.registryPlainHTTP)
        return Set(
            try list(value).map { host in
                guard isRegistry(host) else {
                    throw refusal(.registryPlainHTTP, host, source, "is not a valid registry host")
                }
                return host
            })
    }

    /// URLs by the registry that they mirror, in their order.
    func mirrors() throws -> [String: [String]] {
        let (value, source) = try raw(.registryMirrors)
        var mirrors: [String: [String]] = [:]
        for entry in list(value) {
            let parts = entry.split(separator: "=", maxSplits: 1).map { String($0) }
            guard parts.count == 2, isRegistry(parts[0]),
                parts[1].hasPrefix("https://") || parts[1].hasPrefix("http://")
            else { throw refusal(.registryMirrors, entry, source, "is not REGISTRY=URL") }
            mirrors[parts[0], default: []].append(parts[1])
        }
        return mirrors
    }

    /// The address of a store; nil for the file.
    func store() throws -> String? {
        let (value, source) = try raw(.store)
        if value.lowercased() == "sqlite" { return nil }
        if value.lowercased() == "etcd" { return "etcd" }
        guard value.hasPrefix("etcd://") else { throw refusal(.store, value, source, "is not a valid store") }
        return value
    }

    /// A node's name; nil for the host's.
    func nodeName() throws -> String? {
        let (value, source) = try raw(.nodeName)
        if value.isEmpty { return nil }
        do throws(CoveyError) { try Names.checkLabel(value, kind: "node") } catch {
            throw refusal(.nodeName, value, source, "is not a valid node name")
        }
        return value
    }

    /// Where the daemon's own member of etcd listens; nil where it is empty.
    func memberAddress() throws -> DaemonConfiguration.Endpoint? {
        guard let endpoint = try endpoint(.etcdListen) else { return nil }
        let (value, source) = try raw(.etcdListen)
        guard !["0.0.0.0", "::"].contains("\(endpoint.address)"), endpoint.port < .max else {
            throw refusal(.etcdListen, value, source, "is not an address that other hosts can connect to")
        }
        return endpoint
    }

    /// Members of an etcd, `HOST:PORT`.
    func members() throws -> [String] {
        let (value, source) = try raw(.etcdJoin)
        return try list(value).map { member in
            guard let colon = member.lastIndex(of: ":"), colon != member.startIndex,
                let port = UInt16(member[member.index(after: colon)...]), port > 0, !member.contains("/")
            else { throw refusal(.etcdJoin, member, source, "is not HOST:PORT") }
            return member
        }
    }

    /// Its error does not quote the value, which may hold a token.
    func webhook() throws -> WebhookURL? {
        let (value, source): (String, String) = try raw(.alertsWebhook)
        guard !value.isEmpty else { return nil }
        guard let url = WebhookURL(value) else {
            throw CoveyError(
                .invalid, "\(SettingKey.alertsWebhook.rawValue) from \(source) is not a valid http or https URL",
                remedy: "use https://HOST[:PORT]/PATH, without spaces or USER:PASSWORD@")
        }
        return url
    }

    func remoteAccess() throws -> RemoteAccess {
        var remote = RemoteAccess()
        remote.listen = try endpoint(.apiListen).map { NodeAddress(ip: $0.address, port: $0.port) }
        remote.http = try endpoint(.httpListen).map { NodeAddress(ip: $0.address, port: $0.port) }
        let names = try raw(.apiNames)
        remote.names = try list(names.value).map { name in
            let labels = name.lowercased().split(separator: ".", omittingEmptySubsequences: false)
            guard IPAddress(name) != nil || labels.allSatisfy({ (try? Tenant(String($0))) != nil }) else {
                throw refusal(.apiNames, name, names.source, "is not a DNS name or an IP address")
            }
            return name
        }
        remote.limits.reads = try number(.apiReads, 1...1_000_000)
        remote.limits.writes = try number(.apiWrites, 1...1_000_000)
        remote.limits.sessions = try number(.apiSessions, 1...1_000_000)
        remote.limits.streams = try number(.apiStreams, 1...1_000_000)
        remote.exchangeHours = try number(.oidcExchangeHours, 0...720)
        let (issuer, source) = try raw(.oidcIssuer)
        guard !issuer.isEmpty else { return remote }
        guard issuer.hasPrefix("https://") else { throw refusal(.oidcIssuer, issuer, source, "is not an https URL") }
        var oidc = OIDCSettings(issuer: issuer)
        (oidc.audience, oidc.ca) = (try raw(.oidcAudience).value, try path(.oidcCA))
        (oidc.userClaim, oidc.groupsClaim) = (try raw(.oidcUserClaim).value, try raw(.oidcGroupsClaim).value)
        remote.oidc = oidc
        return remote
    }

    private func list(_ value: String) -> [String] {
        value.split(whereSeparator: { $0 == "," || $0.isWhitespace }).map { String($0) }
    }

    private func isRegistry(_ host: String) -> Bool {
        do throws(CoveyError) { return try ImageReference("\(host)/x/y").registry == host } catch { return false }
    }

    private func raw(_ key: SettingKey) throws -> (value: String, source: String) {
        let value = try reader.requiredString(forKey: ConfigKey(key.components))
        let name = witness.last.withLock { $0 } ?? ""
        if name.contains(SettingReader.flagSource) { return (value, SettingReader.flagSource) }
        if name.contains(SettingReader.environmentSource) {
            return (value, "\(SettingReader.environmentSource) \(key.environmentVariable)")
        }
        if name.contains(SettingReader.fileSource) {
            return (value, "\(SettingReader.fileSource) \(file.path):\(file.values[key]?.line ?? 0)")
        }
        return (value, SettingReader.defaultSource)
    }

    private func refusal(_ key: SettingKey, _ value: String, _ source: String, _ why: String) -> CoveyError {
        CoveyError(
            .invalid, "\(key.rawValue) from \(source): \"\(value)\" \(why)",
            remedy: "\(key.rawValue): \(key.explanation)")
    }

    private static func provider(_ name: String, _ values: [SettingKey: String]) -> InMemoryProvider {
        var contents: [AbsoluteConfigKey: ConfigValue] = [:]
        for (key, value) in values {
            contents[AbsoluteConfigKey(key.components)] = ConfigValue(.string(value), isSecret: false)
        }
        return InMemoryProvider(name: name, values: contents)
    }

    private static func standard(_ key: SettingKey, _ folders: Folders) -> String {
        switch key {
        case .apiRateLimit: "1000"
        case .apiReads: "\(RemoteLimits().reads)"
        case .apiSessions: "\(RemoteLimits().sessions)"
        case .apiStreams: "\(RemoteLimits().streams)"
        case .apiWrites: "\(RemoteLimits().writes)"
        case .oidcAudience: OIDCSettings(issuer: "").audience
        case .oidcExchangeHours: "\(RemoteAccess().exchangeHours)"
        case .oidcGroupsClaim: OIDCSettings(issuer: "").groupsClaim
        case .oidcUserClaim: OIDCSettings(issuer: "").userClaim
        case .clusterTimeout: "11"
        case .consoleLimit: "16M"
        case .diskStrategy: "auto"
        case .dockerMemory: "1G"
        case .guestEgressCA: "boot"
        case .logFormat: "text"
        case .logLevel: "info"
        case .machineAccel: "auto"
        case .machineBootTemplates: "8"
        case .qemuIOThread, .qemuMultiQueue, .qemuVhostNet: "off"
        case .trashHours: "24"
        case .trashLimit: "50G"
        case .machineCPUs: "1"
        case .machineDriver: "qemu"
        case .machineMemory: "256M"
        case .networkMode: "auto"
        case .networkNames: "127.0.0.153:5354"
        case .networkTaps: "8"
        case .catalogCA, .catalogSources, .clusterWatchdog, .etcdAuthority, .etcdJoin, .etcdListen, .guestCA,
            .guestProxy, .imageMirror,
            .networkPool, .networkResolvers, .nodeName, .programGuard, .guestKernelArguments,
            .programGuest, .programQEMU, .programCloudHypervisor,
            .registryAuthorities, .registryMirrors, .registryPlainHTTP, .socketGroup, .apiListen, .apiNames, .oidcCA,
            .oidcIssuer, .httpListen, .e2bDomain, .alertsWebhook:
            ""
        case .socketPath: folders.socket
        case .store: "sqlite"
        }
    }
}
