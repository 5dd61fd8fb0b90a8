import CoveyHistories
import CoveyModel
import CoveySystem
import FoundationEssentials
import Testing

/// A written history on three simulated hosts, with the image `img` and the backup store `store`.
final class Scenario {
    static let size = "-m 128M --disk 32M"

    let fleet: any Fleet
    private var off: Set<String> = []

    private init(_ fleet: any Fleet) { self.fleet = fleet }

    static func with(networks: Bool = false, _ body: (Scenario) async throws -> Void) async throws {
        try await SimulatedFleet.with(hosts: 3, networks: networks) { fleet in
            let scenario = Scenario(fleet)
            try writeFileAtomically("\(fleet.directory)/password", Array("password".utf8))
            try await scenario.covey("kernel import \(fleet.materials.kernel) --name kernel")
            try await scenario.covey("image register img \(fleet.materials.image)")
            try await scenario.addStore(at: "store")
            try await body(scenario)
            if let violation = try fleet.violation() { throw violation }
        }
    }

    var records: Records {
        get async throws { try #require(try await fleet.records(from: "a", withOperations: false)) }
    }

    /// Runs a command on a host that is on, and returns its output, or its error if it is to fail.
    @discardableResult
    func covey(_ line: String, exits code: Int32 = 0) async throws -> String {
        let reply = try await attempt(line)
        try #require(reply.code == code, "covey \(line): \(reply.error)")
        return code == 0 ? reply.output : reply.error
    }

    /// The same, however it ends.
    func attempt(_ line: String) async throws -> Reply {
        let host = try #require(fleet.hosts.first { !off.contains($0) })
        return try await simulated.complete(line.split(separator: " ").map(String.init), on: host)
    }

    /// Runs a command while a host loses its power after some calls to the store.
    func attempt(_ line: String, cutting host: String, after calls: Int) async throws -> (reply: Reply, wasCut: Bool) {
        try await fleet.doom(host, delay: calls)
        let reply = try await attempt(line)
        let wasCut = try simulated.endDoom(of: host)
        if wasCut { try await powerOff(host) }
        return (reply, wasCut)
    }

    var simulated: SimulatedFleet { get throws { try #require(fleet as? SimulatedFleet) } }

    func addStore(at directory: String) async throws {
        try await covey(
            "backup store add store \(fleet.directory)/\(directory) --replace --password-file \(fleet.directory)/password"
        )
    }

    @discardableResult
    func apply(_ file: String, _ options: String = "", exits code: Int32 = 0) async throws -> String {
        try await covey("apply --replace \(options) -f \(store(file))", exits: code)
    }

    /// Returns the path of a stack file.
    func store(_ file: String) throws -> String {
        try writeFileAtomically("\(fleet.directory)/stack.yaml", Array(file.utf8))
        return "\(fleet.directory)/stack.yaml"
    }

    func list<Item: Decodable>(_ line: String) async throws -> [Item] {
        let text = try await covey("\(line) -o json")
        return try JSONDecoder().decode([String: [Item]].self, from: Data(text.utf8))["items"] ?? []
    }

    func backups(_ name: String = "") async throws -> [Backup] { try await list("backup ls \(name)") }

    func trash() async throws -> [Leak] { try await list("trash ls") }

    /// Lets time pass until `find` has a result.
    @discardableResult
    func eventually<T>(_ what: String, _ find: (Records) async throws -> T?) async throws -> T {
        let start = (fleet.now, ContinuousClock.now)
        while true {
            let records = try await records
            if let found = try await find(records) { return found }
            try #require(
                !fleet.isOverdue(since: start),
                "\(what): \(records.machines.map { ($0.metadata.name, $0.status) }), \(records.volumes)")
            try await fleet.pass(.seconds(2))
        }
    }

    func until(_ what: String, _ holds: (Records) async throws -> Bool) async throws {
        try await eventually(what) { try await holds($0) ? true : nil }
    }

    /// The running VM that has a volume, once it fulfils a condition.
    @discardableResult
    func writer(of volume: String, where holds: (VirtualMachine) -> Bool = { _ in true }) async throws -> VirtualMachine
    {
        try await eventually("the writer of \(volume)") { records in
            records.machines.first {
                $0.status.phase == .running && $0.spec.volumes.contains { $0.volume == volume } && holds($0)
            }
        }
    }

    func machine(_ name: String) async throws -> VirtualMachine {
        try #require(try await records.machines.first { $0.metadata.name == name })
    }

    func volume(_ name: String) async throws -> Volume {
        try #require(try await records.volumes.first { $0.metadata.name == name })
    }

    func host(_ node: NodeID?) async throws -> String {
        try #require(try await records.nodes.first { $0.metadata.id == node }).metadata.name
    }

    func powerOff(_ host: String) async throws {
        try await fleet.apply(.powerOff, to: host)
        off.insert(host)
    }

    func powerOn(_ host: String) async throws {
        try await fleet.apply(.start, to: host)
        off.remove(host)
        try await until("\(host) is back") { records in
            records.nodes.allSatisfy { $0.status.conditions.contains { $0.type == "Ready" && $0.state == .yes } }
        }
    }

    /// Writes `marker` followed by a text to a VM's first volume, or to its root disk.
    func write(_ text: String, to machine: VirtualMachine, root: Bool = false) async throws {
        let host = try await host(machine.status.node)
        try await until("\(machine.metadata.name) takes a write") { _ in
            try await fleet.write("marker\(text)", to: serial(machine, root), of: machine, on: host)
        }
    }

    /// Like a write, it waits while a stack's backup pauses the VM.
    func read(_ machine: VirtualMachine, root: Bool = false) async throws -> String {
        let host = try await host(machine.status.node)
        let markers = try await eventually("\(machine.metadata.name) runs") { _ in
            try await fleet.markers(of: machine, on: host)
        }
        return String(try #require(markers[serial(machine, root)]).dropFirst("marker".count))
    }

    /// Reads a volume through a new VM.
    func read(volume: String) async throws -> String {
        try await covey("vm create --name read-\(volume) \(Self.size) --volume \(volume):/data img")
        return try await read(try await machine("read-\(volume)"))
    }

    private func serial(_ machine: VirtualMachine, _ root: Bool) -> String {
        root ? "covey-root" : "covey-vol-\(machine.spec.volumeIDs.first?.tail(10) ?? "")"
    }
}

extension VirtualMachine {
    var hasOwnReplica: Bool { replica?.inherited == false && holds(.replicated) }

    func holds(_ type: ConditionType) -> Bool { status.conditions.contains { $0.type == type && $0.state == .yes } }
}
