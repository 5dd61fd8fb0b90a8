import CoveyModel
import CoveyNetwork
import Testing

@testable import CoveyHostNetwork

@Suite(.timeLimit(.minutes(10))) struct FirewallUpdateTests {
    /// The lines and elements of the ruleset, in an order that does not depend on when they were added.
    private func ruleset(_ host: Host) async throws -> [String] {
        let text = try await host.output("nft", ["--stateless", "list", "ruleset"])
        return text.split { ",{}\n".contains($0) }.map {
            $0.split(whereSeparator: \.isWhitespace).joined(separator: " ")
        }
        .filter { !$0.isEmpty }.sorted()
    }

    private func plan(_ host: Host, _ network: HostedNetwork, _ interfaces: [HostedInterface]) -> FirewallPlan {
        var plan = FirewallPlan([network], names: host.names, hasIPv6: true)
        for (number, interface) in interfaces.enumerated() {
            plan.add(interface, tap: host.names.tap(UInt32(number)))
            plan.ports += interface.ports.map { FirewallPlan.Port(port: $0, target: .v4(interface.address)) }
        }
        return plan
    }

    @Test("the kernel accepts each update, and the result is that of writing everything")
    func sameAsRewrite() async throws {
        try await Host.with { host in
            let network = try host.makeNetwork(1)
            let all = try (2...5).map { try network.makeInterface($0) }
            var reused = try network.makeInterface(9)
            (reused.address, reused.isIsolated) = (all[3].address, true)
            reused.reachesHost = true
            let published = [
                [try all[0].publishing("8080:80", "0.0.0.0:8081:80", "53:53/udp", "0.0.0.0:54:54/udp"), all[1]],
                // One of the two ways to port 80 goes, and a host port moves to another VM.
                [try all[0].publishing("8080:80"), try all[1].publishing("0.0.0.0:8081:81", "0.0.0.0:54:54/udp")],
            ]
            let steps = ([[all[0]], all] + published + [[all[0].with(egress: .closed), all[1], reused], [all[0]]])
                .map { plan(host, network, $0) }
            let firewall = Firewall(host.names)
            try await host.namespace.run { try firewall.apply(steps[0], repairs: true) }
            for (old, new) in zip(steps, steps.dropFirst()) {
                let update = try #require(FirewallUpdate.steps(from: old, to: new))
                try await host.namespace.run { try FirewallUpdate.apply(update, to: host.names.table) }
                let updated = try await ruleset(host)
                try await host.namespace.run { try firewall.apply(new, repairs: true) }
                #expect(try await ruleset(host) == updated)
            }
        }
    }

    @Test("an update does not grow with the other VMs; a rename needs none; limits and new policies rewrite")
    func size() async throws {
        try await Host.with { host in
            let network = try host.makeNetwork(1)
            let others = try (2...200).map { try network.makeInterface($0).publishing("\(8000 + Int($0)):80") }
            let new = try network.makeInterface(201).publishing("9000:80")
            func update(_ old: [HostedInterface], _ new: [HostedInterface]) -> [FirewallUpdate]? {
                FirewallUpdate.steps(from: plan(host, network, old), to: plan(host, network, new))
            }
            let lines = [[], others].map { update($0, $0 + [new])?.count }
            #expect(lines[0] != nil && lines[0] == lines[1])
            var (renamed, limited) = (new, new)
            (renamed.name, limited.sends) = ("other", TrafficLimit(bytesPerSecond: 1000))
            #expect(update([new], [renamed]) == [] && update([new], [limited]) == nil)
            #expect(update([new], [new.with(egress: EgressPolicy("example.org:443"))]) == nil)
        }
    }

    @Test("tables that another program has deleted come back with the next VM")
    func deleted() async throws {
        try await Host.with { host in
            let network = try host.makeNetwork(1)
            let all = try (2...3).map { try network.makeInterface($0) }
            try await host.carry([network], [all[0]])
            _ = try await host.output("nft", ["flush", "ruleset"])
            try await host.carry([network], all)
            let lines = try await ruleset(host)
            for interface in all { #expect(lines.contains { $0.hasSuffix(" . \(interface.address)") }) }
        }
    }
}

extension HostedInterface {
    func publishing(_ texts: String...) throws -> HostedInterface {
        var copy = self
        copy.ports = try texts.flatMap { try #require(PublishedPort.list($0)) }
        return copy
    }
}
