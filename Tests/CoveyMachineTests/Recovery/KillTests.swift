import CoveyModel
import CoveySystem
import CoveyTesting
import Glibc
import Testing

/// Daemon and guard are killed at random instants while machines are made and deleted.
@Suite("Daemon and guard are killed at random", .tags(.machine))
struct KillTests {
    private enum Victim: CaseIterable { case daemon, supervisor, both }

    private struct Resident {
        var name: String
        var pid: Int32?
        var boot: String
        var generation: Int
    }

    @Test("every machine is running or gone as wanted, none runs twice, and those that ran were never interrupted")
    func random() async throws {
        try await TestNetwork.with { network in
            try await TestHost.with(
                configuration: "network:\n  taps: 0\n", in: network, kernel: true, templates: Soak.isOn
            ) { host in
                try await killAtRandom(host, network)
            }
        }
    }

    private func killAtRandom(_ host: TestHost, _ network: TestNetwork) async throws {
        let seed = TestSeed.value
        var generator = SeededGenerator(seed: seed)
        let residents = try await makeResidents(host)
        let count = Soak.count(4, soak: 20)
        var wanted: [String] = []
        for number in 0..<count {
            let name = "chaos-\(number)"
            wanted.append(name)
            let doomed = number % 2 == 1 ? wanted.remove(at: Int.random(in: 0..<wanted.count, using: &generator)) : nil
            let delay = Duration.milliseconds(Int.random(in: 0..<2500, using: &generator))
            let victim = Victim.allCases.randomElement(using: &generator) ?? .both
            async let orders: Void = order(host, create: name, delete: doomed)
            try await Task.sleep(for: delay)
            try await end(host, victim)
            try await orders
        }
        for name in wanted { try await host.ready(name, within: .seconds(180)) }
        for number in 0..<count where !wanted.contains("chaos-\(number)") {
            try await eventually("chaos-\(number) is gone (seed \(seed))") { try await host.isGone("chaos-\(number)") }
        }
        for name in wanted {
            let machine = try await host.inspect(name)
            #expect(try host.machineProcesses(machine.id) == [machine.status.pid], "\(name), seed \(seed)")
            #expect(try await host.succeed("exec", name, "--", "hostname").text == "\(name)\n")
        }
        for resident in residents {
            let machine = try await host.inspect(resident.name)
            #expect(machine.status.pid == resident.pid, "seed \(seed)")
            #expect(machine.status.runGeneration == resident.generation, "seed \(seed)")
            #expect(try await host.bootID(resident.name) == resident.boot, "seed \(seed)")
        }
        let names = try await host.succeed("vm", "ls", "-q").lines
        #expect(Set(names) == Set(wanted + residents.map(\.name)), "seed \(seed)")
        #expect(try await host.succeed("doctor", "--leaks", "-q").text.isEmpty, "seed \(seed)")
        #expect(try host.machineFolders().count == names.count, "seed \(seed)")
        let runs = try listFolder("\(host.root)/run/vm").filter { !TestHost.isTemplateGuest($0) }
        #expect(runs.count == names.count, "seed \(seed)")
        let taps = try await network.succeed("ip -o link show type tun").lines
        #expect(taps.count == names.count, "\(taps), seed \(seed)")
        let pings = try await host.guest(
            "resident-1", wanted.map { "ping -4 -c 1 -W 20 \($0)" }.joined(separator: " && "))
        #expect(pings.code == 0, "\(pings), seed \(seed)")
    }

    private func makeResidents(_ host: TestHost) async throws -> [Resident] {
        var residents: [Resident] = []
        for name in ["resident-1", "resident-2"].prefix(Soak.count(1, soak: 2)) {
            try await host.succeed("vm", "create", "--name", name, "busybox")
            let machine = try await host.inspect(name)
            residents.append(
                Resident(
                    name: name, pid: machine.status.pid, boot: try await host.bootID(name),
                    generation: machine.status.runGeneration))
        }
        return residents
    }

    /// Gives both orders until they were taken; what is in the way of a client is tried again, as a user would.
    private func order(_ host: TestHost, create: String, delete: String?) async throws {
        try await eventually("\(create) was accepted", within: .seconds(60)) {
            let outcome = try await host.run("vm", "create", "--name", create, "--wait", "created", "busybox")
            return outcome.code == 0 || outcome.code == 4
        }
        guard let delete else { return }
        try await eventually("\(delete) was deleted", within: .seconds(60)) {
            let outcome = try await host.run("vm", "rm", "-f", delete, limit: .seconds(60))
            return outcome.code == 0 || outcome.code == 3
        }
    }

    private func end(_ host: TestHost, _ victim: Victim) async throws {
        switch victim {
        case .daemon: try await host.killDaemon()
        case .supervisor: try await host.killGuard()
        case .both:
            try await host.killGuard()
            try await host.killDaemon()
        }
        if host.daemon == nil { try await host.start() }
    }
}
