internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey ps`.
struct PsCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ps", abstract: "List running VMs.",
        discussion: "Example: covey ps -a")

    @OptionGroup var global: GlobalOptions

    @Flag(name: .shortAndLong, help: "Include VMs that are not running.")
    var all = false

    func perform(with client: CoveyClient) async throws {
        let machines = try await client.machines.list()
        let shown = machines.filter { all || !$0.status.phase.isDown || $0.spec.sleeps }
        try global.printed.list(shown, try await MachineColumns.columns(for: shown, of: client)) {
            $0.metadata.name
        }
    }
}

extension MachinePhase {
    /// Whether `ps` leaves it out.
    fileprivate var isDown: Bool {
        switch self {
        case .stopped, .failed: true
        case .pending, .scheduled, .preparing, .starting, .running, .paused, .stopping, .deleting, .unknown: false
        }
    }
}

extension VirtualMachine {
    /// What is known of its health while it runs, as ` (healthy)`; empty where nothing is asked.
    fileprivate var health: String {
        guard status.phase == .running, spec.health != nil,
            let condition = status.conditions.first(where: { $0.type == .healthy })
        else { return "" }
        switch condition.state {
        case .yes: return " (healthy)"
        case .no: return " (unhealthy)"
        case .unknown: return " (health unknown)"
        }
    }
}

/// How machines are listed.
enum MachineColumns {
    /// With the node's name if there are several nodes.
    static func columns(
        for machines: [VirtualMachine], of client: CoveyClient
    ) async throws -> [Column<VirtualMachine>] {
        var columns = all
        if let kernel = await kernelColumn(for: machines, of: client) { columns.insert(kernel, at: 3) }
        guard !machines.isEmpty, client.isClusterWide, let nodes = try? await client.nodes.list(), nodes.count > 1
        else { return columns }
        let names = Dictionary(nodes.map { ($0.metadata.id, $0.metadata.name) }) { first, _ in first }
        columns.insert(Column("NODE") { $0.status.node.map { names[$0] ?? "\($0)" } ?? "-" }, at: 3)
        return columns
    }

    /// Nil unless a VM's kernel is older than the default.
    private static func kernelColumn(for machines: [VirtualMachine], of client: CoveyClient) async -> Column<
        VirtualMachine
    >? {
        // The caller may lack the permission to list kernels.
        guard let tenant = machines.first?.metadata.tenant, let kernels = try? await client.kernels.list() else {
            return nil
        }
        let outdated = kernels.outdated(in: tenant)
        guard machines.contains(where: { $0.spec.kernelID.map(outdated.contains) == true }) else { return nil }
        return Column("KERNEL") { machine in
            guard machine.spec.kernelID.map(outdated.contains) == true else { return "current" }
            return machine.spec.nextKernel == nil ? "outdated" : "outdated (needs a boot)"
        }
    }

    static var all: [Column<VirtualMachine>] {
        [
            Column("NAME") { $0.metadata.name },
            Column("IMAGE") { $0.spec.image },
            Column("STATE") { machine in
                // A user's stop is no end of the program's own.
                let ended = machine.status.lastEnd == .stopped ? nil : machine.status.exitCode
                let code = ended.map { " (\($0))" } ?? ""
                if machine.status.phase == .stopped && machine.spec.sleeps { return "asleep" }
                if machine.status.phase == .stopped && machine.status.suspended != nil { return "suspended" }
                return machine.status.phase.rawValue + (machine.status.phase == .stopped ? code : machine.health)
            },
            Column("CPUS") { String($0.spec.cpus) },
            Column("MEMORY") { $0.spec.memory.description },
            Column("ADDRESS") { $0.status.addresses.first ?? "-" },
            Column("PORTS") { machine in
                let ports = machine.status.ports + machine.spec.clusterPorts.map { "cluster:\($0)" }
                guard ports.count > 2 else { return ports.isEmpty ? "-" : ports.joined(separator: ",") }
                return "\(ports[0]),\(ports[1]),+\(ports.count - 2)"
            },
            Column("COMMAND") { machine in
                let text = machine.spec.program?.arguments.joined(separator: " ") ?? "-"
                let plain = String(text.map { $0.isNewline ? " " : $0 })
                return plain.count > 40 ? plain.prefix(39) + "…" : plain
            },
            Column("CREATED") { $0.metadata.createdAt.inSeconds },
        ]
    }
}
