internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey quota`.
struct QuotaCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "quota", abstract: "Limit what a tenant may have.",
        discussion: "Example: covey quota set ci --vms 50", subcommands: [QuotaSetCommand.self, QuotaShowCommand.self])
}

/// `covey quota set`.
private struct QuotaSetCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Change a tenant's limits.",
        discussion: """
            The value none removes a limit. A limit below the usage deletes nothing, and keeps the usage from growing.

            Example: covey quota set ci --vms 50 --memory 64G --ports none
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: ArgumentHelp("VMs, running or not.", valueName: "n"))
    var vms: String?

    @Option(help: ArgumentHelp("The CPUs of all VMs.", valueName: "n"))
    var cpus: String?

    @Option(help: ArgumentHelp("The memory of all VMs, such as 64G.", valueName: "size"))
    var memory: String?

    @Option(help: ArgumentHelp("The sizes of all root disks, scratch disks and volumes.", valueName: "size"))
    var disk: String?

    @Option(help: ArgumentHelp("Images and kernels.", valueName: "n"))
    var images: String?

    @Option(help: ArgumentHelp("Snapshots.", valueName: "n"))
    var snapshots: String?

    @Option(help: ArgumentHelp("Networks, including the default one.", valueName: "n"))
    var networks: String?

    @Option(help: ArgumentHelp("Published ports.", valueName: "n"))
    var ports: String?

    @Option(
        help: ArgumentHelp("The space that images, kernels, snapshots and collected files take.", valueName: "size"))
    var storage: String?

    @Option(help: ArgumentHelp("Tasks, including finished ones that are still kept.", valueName: "n"))
    var tasks: String?

    @Option(help: ArgumentHelp("Pools.", valueName: "n"))
    var pools: String?

    @Option(help: ArgumentHelp("Services.", valueName: "n"))
    var services: String?

    @Option(help: ArgumentHelp("Volumes.", valueName: "n"))
    var volumes: String?

    @Option(help: ArgumentHelp("VMs on one node.", valueName: "n"))
    var vmsPerNode: String?

    @Option(help: ArgumentHelp("The highest --priority of a VM.", valueName: "n"))
    var priority: String?

    @Argument(help: "The tenant.")
    var name: String

    func perform() async throws -> Int32 {
        let given: [(QuotaItem, String?)] = [
            (.vms, vms), (.cpus, cpus), (.memory, memory), (.disk, disk), (.images, images), (.snapshots, snapshots),
            (.networks, networks), (.ports, ports), (.storage, storage), (.tasks, tasks), (.vmsPerNode, vmsPerNode),
            (.priority, priority), (.pools, pools), (.services, services), (.volumes, volumes),
        ]
        var (limits, removed): (Amounts, [QuotaItem]) = ([:], [])
        for case (let item, let text?) in given {
            if text.lowercased() == "none" {
                removed.append(item)
            } else {
                limits[item] = try Self.limit(text, of: item)
            }
        }
        guard !limits.values.isEmpty || !removed.isEmpty else {
            throw CoveyError(.invalid, "no limit is given", remedy: "add an option such as --vms 50")
        }
        let account = try await global.connect { [limits, removed] in
            try await $0.tenants.setQuota(of: name, limits, removing: removed)
        }
        for item in QuotaItem.allCases {
            guard let limit = limits[item], let used = account.status.usage[item], used > limit else { continue }
            Standard.error(
                "warning: tenant \(name) already exceeds its \(item.option) quota, with \(item.text(used))\n")
        }
        try global.printed.mutated(account, name: name)
        return 0
    }

    private static func limit(_ text: String, of item: QuotaItem) throws(CoveyError) -> Int64 {
        // A size without a unit would be bytes, which nobody means.
        let lacksUnit = item.isSize && Int64(text) ?? 0 > 0 && Int64(text) ?? 0 < 1 << 20
        guard let limit = item.isSize ? ByteCount(text)?.bytes : Int64(text), limit >= 0, !lacksUnit else {
            throw CoveyError(
                .invalid, "\"\(text)\" is not a valid value for --\(item.option)",
                remedy: item.isSize ? "write a size such as 64G, or none" : "write a whole number, or none")
        }
        return limit
    }
}

/// `covey quota show`.
private struct QuotaShowCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "show", abstract: "Show a tenant's usage and limits.", discussion: "Example: covey quota show ci")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The tenant (default: the current one).")
    var name: String?

    func perform() async throws -> Int32 {
        let account = try await global.connect { try await $0.tenants.get(of: name ?? $0.tenant) }
        guard global.printed.format == .table else {
            try global.printed.object(account, name: account.metadata.name)
            return 0
        }
        var table = Table("ITEM", "USED", "LIMIT")
        table.rows = QuotaItem.allCases.map { item in
            [
                item.option, item.isCounted ? item.text(account.status.usage[item] ?? 0) : "-",
                account.spec.quota[item].map(item.text) ?? "none",
            ]
        }
        Standard.output(table.text)
        return 0
    }
}
