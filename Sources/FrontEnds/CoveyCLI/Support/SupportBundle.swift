internal import CoveyAPI
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// What goes into a support archive: texts by their names.
struct SupportBundle: Sendable {
    /// The texts, by their paths in the archive.
    private(set) var files: [String: String] = [:]
    private let scrubber: Scrubber

    /// An empty archive.
    init(_ scrubber: Scrubber) { self.scrubber = scrubber }

    /// Adds a text, without the secrets in it.
    mutating func add(_ name: String, _ text: String) { files[name] = scrubber.text(text) }

    /// Adds lines.
    mutating func add(_ name: String, lines: [String]) { add(name, lines.map { $0 + "\n" }.joined()) }

    /// Adds a value as JSON, without the fields that are not for others.
    mutating func add(_ name: String, _ value: some Encodable) {
        do { files[name] = try scrubber.json(value) } catch { missing(name, error) }
    }

    /// Says why something is not there.
    mutating func missing(_ name: String, _ error: any Error) {
        let error = CoveyError.wrapping(error)
        files["\(name).missing.txt"] = scrubber.text("\(error)\n\(error.remedy.map { $0 + "\n" } ?? "")")
    }
}

/// What a daemon gives to a support archive.
struct DaemonMaterial: Sendable {
    /// What it is.
    var version: DaemonVersion
    /// What it logs.
    var log: [String] = []
    var logSetting: LogSetting?
    /// Its own node, with what it says at this moment.
    var node: Node?
    var nodes: [Node] = []
    var machines: [VirtualMachine] = []
    var images: [Image] = []
    var kernels: [Kernel] = []
    var volumes: [Volume] = []
    var networks: [Network] = []
    var operations: [Operation] = []
    var events: [Event] = []
    var leaks: [Leak] = []
    var usage: [DiskUsage] = []
    /// Console lines by machine.
    var consoles: [String: String] = [:]
    /// What it did not tell, and why.
    var troubles: [String: CoveyError] = [:]

    /// Asks a daemon for all that it tells; what fails is left out and told.
    ///
    /// - Parameters:
    ///   - client: The daemon.
    ///   - consoleLines: So many of each machine's console; 0 is none.
    /// - Throws: What keeps the daemon from answering at all.
    static func collect(_ client: CoveyClient, consoleLines: Int) async throws -> DaemonMaterial {
        var found = DaemonMaterial(version: try await client.system.version())
        await found.take("log") { $0.log = try await client.system.recentLog() }
        await found.take("log-level") { $0.logSetting = try await client.system.logLevel() }
        await found.take("node") { $0.node = try await client.nodes.local() }
        await found.take("nodes") { $0.nodes = try await client.nodes.list() }
        await found.take("machines") { $0.machines = try await client.machines.list() }
        await found.take("images") { $0.images = try await client.images.list() }
        await found.take("kernels") { $0.kernels = try await client.kernels.list() }
        await found.take("volumes") { $0.volumes = try await client.volumes.list() }
        await found.take("networks") { $0.networks = try await client.networks.list() }
        await found.take("operations") { $0.operations = try await client.operations.list() }
        await found.take("events") { $0.events = try await client.events.list() }
        await found.take("leaks") { $0.leaks = try await client.system.leaks() }
        await found.take("usage") { $0.usage = try await client.system.diskUsage() }
        guard consoleLines > 0 else { return found }
        for name in found.machines.map(\.metadata.name) {
            await found.take("console-\(name)") { material in
                let lines = TextCollector()
                try await client.execs.logs(name, console: true, tail: consoleLines) { lines.take($0.bytes) }
                material.consoles[name] = lines.text
            }
        }
        return found
    }

    private mutating func take(_ name: String, _ body: (inout DaemonMaterial) async throws -> Void) async {
        do { try await body(&self) } catch { troubles[name] = CoveyError.wrapping(error) }
    }

    /// What its machines keep to themselves, to be taken out of everything else as well.
    var secrets: [String] { get throws { try machines.flatMap { try Scrubber.secrets(of: $0) } } }

    /// Adds it to an archive.
    func add(to bundle: inout SupportBundle) {
        bundle.add("daemon/version.json", version)
        bundle.add("daemon/log.txt", lines: log)
        if let logSetting { bundle.add("daemon/log-level.json", logSetting) }
        if let node { bundle.add("node.json", node) }
        bundle.add("nodes.json", nodes)
        for machine in machines { bundle.add("machines/\(machine.metadata.name).json", machine) }
        bundle.add("images.json", images)
        bundle.add("kernels.json", kernels)
        bundle.add("volumes.json", volumes)
        bundle.add("networks.json", networks)
        bundle.add("operations.json", operations)
        bundle.add("events.json", events)
        bundle.add("daemon/leaks.json", leaks)
        bundle.add("daemon/usage.json", usage)
        for (name, text) in consoles { bundle.add("machines/\(name).console.txt", text) }
        for (name, error) in troubles { bundle.missing("daemon/\(name)", error) }
    }
}
