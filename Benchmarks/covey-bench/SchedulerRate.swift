internal import CoveyModel
internal import CoveyScheduler
internal import CoveyTesting

/// The scheduler alone, on one core, with ten VMs on each node of a cluster in ten zones.
struct SchedulerRate {
    private static let decisions = 10_000

    let nodes: Int
    let rounds: Int

    /// Decisions per second of each round, for VMs without rules (`plain`) and spread over zones (`spread`), and the
    /// seconds that the scheduler needs to index the cluster (`setup`).
    func run() async throws -> [String: [Double]] {
        let view = ClusterView(members: (0..<nodes).map(member))
        var spread = Placement()
        spread.spread = [GroupRule("web", domain: .zone)]
        var result: [String: [Double]] = [:]
        for _ in 0..<rounds {
            for (name, placement) in [("plain", nil), ("spread", spread)] {
                let demands = (0..<Self.decisions).map { Demand(reservation(10 * nodes + $0, placement)) }
                var scheduler = Scheduler(ClusterView(members: []))
                result["setup", default: []].append(await seconds { scheduler = Scheduler(view) })
                let taken = try await seconds {
                    for demand in demands where scheduler.schedule(demand) == .wait {
                        throw CoveyError(.exhausted, "\(nodes) nodes are too few for \(Self.decisions) more VMs")
                    }
                }
                result[name, default: []].append(Double(Self.decisions) / taken)
            }
        }
        return result
    }

    private func member(_ number: Int) -> ClusterView.Member {
        let node = Node.simulated(
            "n\(number)", id: NodeID(high: 0, low: UInt64(number)), cpus: 64 + number % 64, memory: .gibibytes(256),
            labels: ["zone": "z\(number % 10)"])
        return ClusterView.Member(node: node, reservations: (0..<10).map { reservation(10 * number + $0, nil) })
    }

    private func reservation(_ number: Int, _ placement: Placement?) -> Reservation {
        let resources = Resources(
            cpus: 1 + number % 4, memory: .gibibytes(Int64(1 + number % 7)), disk: .gibibytes(10))
        return Reservation(
            machine: MachineID(high: 1, low: UInt64(number)), tenant: "bench", resources: resources,
            placement: placement)
    }
}
