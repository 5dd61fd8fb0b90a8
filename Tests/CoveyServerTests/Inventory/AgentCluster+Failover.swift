import CoveyControl
import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import Logging
import Testing

@testable import CoveyNode
@testable import CoveyServer

extension AgentCluster {
    /// The host that has a VM's replica, and the one that has neither the VM nor its replica.
    func others(of id: MachineID) async throws -> (holder: Host, third: Host) {
        let status = try await repositories.machines.get(id).status
        let holder = try host(status.replica?.node)
        return (holder, try #require(hosts.first { $0 !== holder && $0.id != status.node }))
    }

    /// Leaves a host memory for some VMs of the default size.
    func limit(_ host: Host, toMachines count: Double) async throws {
        try await repositories.nodes.update(host.id) { $0.spec.overcommit?.memory = (count + 0.5) / 256 }
    }

    func cordon(_ host: Host, _ isCordoned: Bool = true) async throws {
        try await repositories.nodes.update(host.id) { $0.spec.cordoned = isCordoned }
    }

    /// Two sweeps remove an unneeded copy.
    func sweep(_ host: Host) async throws { for _ in 0..<2 { try await host.agent.copySweep.run() } }

    func powerOff(_ host: Host) async throws {
        let records = try await Repositories.open(repositories.store, ids: Self.ids, now: Self.now)
        try await stop(host)
        try await records.nodes.register(try await records.nodes.get(host.id))
        _ = try await records.fencing.beat(host.id, declaring: FenceTerms(timeout: .seconds(1), hold: .zero))
        host.simulated.reboot(as: "\(Self.ids.next(Node.self))")
    }

    /// `covey node rm --force` for a host other than a. Returns what was lost.
    func removeLost(_ host: Host) async throws -> [String] {
        let controller = Task { [repositories, a] in
            var controller = FailoverController(
                repositories, node: a.id, now: Self.now, logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
            )
            while true {
                try await controller.pass()
                try await Task.sleep(for: .milliseconds(20))
            }
        }
        defer { controller.cancel() }
        let evacuated = try await FailoverOverrides(context: try context).evacuate(repositories.nodes.get(host.id))
        return try await evacuated + removal(of: host, force: true).perform()
    }
}

extension VirtualMachine {
    var replicatedReason: String? { status.conditions.first { $0.type == .replicated }?.reason }
}
