internal import CoveyHostNetwork
internal import CoveyModel
internal import CoveyNetwork

/// The time to add one VM's tap and firewall entries, beside one other VM and beside many.
struct InterfaceCost {
    let directory: String
    let others: Int
    let rounds: Int
    private let ids = IdentifierSource(time: { Timestamp(milliseconds: 0) })

    init(directory: String, others: Int, rounds: Int) {
        (self.directory, self.others, self.rounds) = (directory, others, rounds)
    }

    func run() async throws -> [String: [Double]] {
        ["few": try await times(beside: 1), "many": try await times(beside: others)]
    }

    private func times(beside count: Int) async throws -> [Double] {
        guard let block = AddressBlock("10.1.0.0/16"), case .v4(let base) = block.address else { return [] }
        let network = HostedNetwork(id: ids.next(), tenant: "default", name: "net", spec: NetworkSpec(block: block))
        let all = (0...count).map { number in
            let address = IPv4Address(bits: base.bits + 2 + UInt32(number))
            return HostedInterface(
                key: InterfaceKey(machine: ids.next(), index: 0), name: "vm\(number)", tenant: network.tenant,
                network: network.id, mac: MACAddress(bits: 0x0200_0000_0000 | UInt64(address.bits)), address: address,
                address6: nil, owner: 0, egress: nil, ports: [], sends: nil, receives: nil)
        }
        // The namespace, and all that is in it, ends with this function.
        let host = HostNetwork(
            instance: InstanceID(random: .random(in: .min ... .max)), folder: "\(directory)/\(count)",
            namespace: try await NetworkNamespace.make())
        var times: [Double] = []
        for _ in 0..<rounds {
            _ = try await host.apply(NetworkState(networks: [network], interfaces: all.dropLast()))
            await host.settle()
            times.append(
                try await seconds {
                    let problems = try await host.apply(NetworkState(networks: [network], interfaces: all))
                    if let problem = problems.first { throw problem.error }
                })
        }
        return times
    }
}
