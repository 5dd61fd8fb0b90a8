import CoveyHistories
import CoveyModel
import CoveyNetwork
import CoveyTesting
import Glibc
import Testing

private let shop = """
    stack: shop
    networks:
      back: { shared: true }
    volumes:
      data: { size: 16M }
      spare: { size: 16M }
    x-small: &small { image: img, memory: 128M, disk: 32M, networks: [back] }
    machines:
      db: { <<: *small, volumes: ["data:/data"], secretFiles: [/run/pw=pw], onPartition: stop, replicate: 1h }
      app: { <<: *small, after: [db], clusterPorts: ["30000:80"], secrets: [KEY=mail], egress: open }
      cache: { <<: *small, scratch: "16M:/scratch", after: [db] }
      idle: { <<: *small, noStart: true }
    services:
      web: { <<: *small, replicas: 1, minReady: 0s, volumes: ["pages:/pages"], after: [app] }
    """

extension Scenario {
    /// Creates the stack `shop` on several nodes, with a text on its disks.
    fileprivate func createShop() async throws {
        try await simulated.createSecret("pw")
        try await simulated.createSecret("mail", hosts: [try #require(HostPattern("mail.example.com"))])
        try await covey("volume create web-pages-1 --size 16M --node c")
        try await covey("volume create data --size 16M --node b")
        try await apply(shop)
        try await writeAll("one")
    }

    fileprivate func writeAll(_ text: String, prefix: String = "") async throws {
        for volume in ["data", "web-pages-1"] { try await write(text + volume, to: writer(of: prefix + volume)) }
        for name in ["app", "cache"] { try await write(text + name, to: machine(prefix + name), root: true) }
    }

    fileprivate func expectAll(_ text: String, prefix: String = "") async throws {
        for volume in ["data", "web-pages-1"] { #expect(try await read(writer(of: prefix + volume)) == text + volume) }
        for name in ["app", "cache"] { #expect(try await read(machine(prefix + name), root: true) == text + name) }
    }

    /// The names of all VMs, volumes, networks and stacks.
    fileprivate var inventory: [String] {
        get async throws {
            var lists: [String] = []
            for kind in ["vm", "volume", "network", "stack"] { lists.append(try await covey("\(kind) ls -q")) }
            return lists
        }
    }

    /// Forks `shop` while a host loses its power, and removes the copy if it is whole. Returns whether it was disturbed.
    fileprivate func fork(cutting victim: String, after calls: Int) async throws -> Bool {
        let before = try await inventory
        let (reply, wasCut) = try await attempt("stack fork shop --as pr", cutting: victim, after: calls)
        #expect(reply.code != nil, "the command did not return")
        if wasCut { try await powerOn(victim) }
        try await until("the fork has ended") { _ in
            let stacks: [StackSummary] = try await self.list("stack ls")
            return stacks.allSatisfy { $0.warning == nil }
        }
        if try await covey("stack ls -q").contains("pr") {
            try await expectAll("one", prefix: "pr-")
            try await covey("stack rm pr --volumes")
        } else {
            #expect(reply.code != 0)
        }
        #expect(try await inventory == before, "\(victim) after \(calls) calls")
        try await expectAll("one")
        // The connection to a host that has just returned may still be down.
        return wasCut || reply.code != 0
    }

    @discardableResult
    private func connect(to name: String, from sender: TrafficSender = .routed) async throws -> Bool {
        let target = try await machine(name)
        let node = try simulated.node(try await host(target.status.node))
        return node.networks.connect(to: target.metadata.id, from: sender)
    }

    /// Lets time pass while something connects to a VM every ten seconds.
    fileprivate func keepConnecting(to name: String, from sender: TrafficSender, seconds: Int) async throws {
        for _ in 0..<seconds / 10 {
            try await connect(to: name, from: sender)
            try await fleet.pass(.seconds(10))
        }
    }

    fileprivate func wake(_ names: [String], by name: String) async throws {
        #expect(try await connect(to: name))
        try await until("all run") { $0.machines.allSatisfy { !names.contains($0.metadata.name) || $0.isSteady } }
    }

    fileprivate func areAsleep(_ names: [String]) async throws -> Bool {
        try await records.machines.filter { names.contains($0.metadata.name) }.allSatisfy {
            $0.spec.sleeps && $0.status.phase == .stopped && $0.status.suspended != nil
        }
    }
}

extension HistoryTests {
    @Test("the copy of a stack has its data and nothing that reaches outside, and ends with its TTL")
    func stackFork() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.createShop()
            try await scenario.covey("backup schedule --stack shop --every 10h --keep 2")
            let before = try await scenario.inventory
            let plan = try await scenario.attempt("stack fork shop --as pr --dry-run")
            #expect(plan.error.contains("vm pr-cache boots") && plan.error.contains("(mail)"), "\(plan)")
            try await scenario.covey("quota set default --vms 9")
            #expect(try await scenario.covey("stack fork shop --as pr", exits: 7).contains("quota"))
            try await scenario.covey("quota set default --vms 20")
            #expect(try await scenario.inventory == before)

            try await scenario.covey("stack fork shop --as pr --ttl 5m")
            try await scenario.expectAll("one", prefix: "pr-")
            try await scenario.writeAll("two", prefix: "pr-")
            try await scenario.expectAll("one")
            let db = try await scenario.machine("pr-db")
            let app = try await scenario.machine("pr-app")
            #expect(db.spec.origin?.name == "db" && !db.spec.isHighlyAvailable && db.spec.secretNames == ["pw"])
            #expect(app.spec.secretNames == [] && app.spec.egress == nil && app.spec.clusterPorts == [])
            #expect(app.spec.ports.map(\.guestPort) == [80] && app.spec.networks.map(\.aliases) == [["app"]])
            #expect(try await scenario.machine("pr-cache").spec.origin == nil)
            #expect(try await scenario.machine("pr-idle").status.runGeneration == 0)
            #expect(try await scenario.writer(of: "pr-web-pages-1").spec.networks[0].aliases.contains("web"))
            let networks: [Network] = try await scenario.list("network ls")
            let network = try #require(networks.first { $0.metadata.name == "pr-back" }).spec
            #expect(network.isolated && network.egress == .closed)
            let former = network.formerAddresses(of: .v4(try #require(db.spec.networks[0].address))).map(\.address)
            #expect(try await former == [scenario.machine("db").spec.networks[0].address.map(IPAddress.v4)])

            try await scenario.covey("stack fork shop --as pr", exits: 4)
            try await scenario.covey("network set pr-back --shared", exits: 2)
            for line in [
                "vm set pr-idle --network back", "vm set pr-idle --cluster-port 30000:80",
                "volume attach spare pr-idle:/spare", "vm create --label covey.stack=pr --network back img",
            ] {
                #expect(try await scenario.attempt(line).error.contains("a copy of shop"), "\(line)")
            }

            try await scenario.covey("vm protect pr-db")
            try await scenario.covey("stack rm pr", exits: 4)
            try await scenario.fleet.pass(.seconds(310))
            try await scenario.expectAll("two", prefix: "pr-")
            try await scenario.covey("vm protect --off pr-db")
            try await scenario.until("the copy is gone") { _ in try await scenario.inventory == before }

            try await scenario.covey("stack fork shop --as all --keep replicas --keep secrets --keep egress")
            #expect(try await scenario.machine("all-db").spec.isHighlyAvailable)
            #expect(try await scenario.machine("all-app").spec.secretNames == ["mail"])
            try await scenario.covey("stack rm all")
            #expect(try await scenario.covey("stack fork shop --as all", exits: 4).contains("has left volumes"))
            #expect(try await scenario.volume("all-data").status.state == .ready)
            try await scenario.covey("stack rm all --volumes")
            try await scenario.covey("stack rm shop --volumes")
            #expect(try await scenario.records.machines.isEmpty)
            // The file has only named it.
            #expect(try await scenario.records.volumes.map(\.metadata.name) == ["data"])
        }
    }

    @Test("neither the removal of a stack nor its TTL deletes what was not its own")
    func removalScope() async throws {
        func file(_ stack: String, machine: String, volume: String, network: String = "default") -> String {
            """
            stack: \(stack)
            volumes:
              \(volume): { size: 16M }
            machines:
              \(machine): { image: img, memory: 128M, disk: 32M, volumes: ["\(volume):/data"], networks: [\(network)] }
            """
        }
        try await Scenario.with(networks: true) { scenario in
            try await scenario.covey("volume create data --size 16M --node c --label covey.stack=shop")
            try await scenario.covey("volume create old --size 16M")
            try await scenario.covey("vm create --name other \(Scenario.size) --node a img")
            try await scenario.covey("service create --name web \(Scenario.size) --replicas 0 img")
            try await scenario.apply(file("shop", machine: "db", volume: "data"))
            try await scenario.covey("stack fork shop --as pr --ttl 1h")
            for line in ["vm set other", "service update web"] {
                #expect(try await scenario.covey("\(line) --label covey.stack=pr", exits: 4).contains("has a TTL"))
            }
            try await scenario.covey("stack set pr --ttl none")
            #expect(try await scenario.attempt("vm set other --label covey.stack=pr").error.contains("a copy of shop"))
            try await scenario.apply(file("pr", machine: "pr-new", volume: "old", network: "pr-default"))
            try await scenario.covey("stack set pr --ttl 10s")
            try await scenario.until("the copy is gone") { _ in try await !scenario.covey("stack ls -q").contains("pr")
            }
            #expect(try await scenario.records.volumes.map(\.metadata.name).sorted() == ["data", "old"])

            try await scenario.powerOff("c")
            #expect(try await scenario.attempt("stack rm shop --volumes").code != 0)
            #expect(
                try await scenario.covey("vm set other --label covey.stack=shop", exits: 4).contains("being removed"))
            try await scenario.covey("service create --name shop \(Scenario.size) --replicas 0 img")
            try await scenario.covey("network create late --label covey.stack=shop")
            try await scenario.powerOn("c")
            try await scenario.until("the stack is gone") { $0.volumes.map(\.metadata.name) == ["old"] }
            try await scenario.fleet.pass(.seconds(10))
            #expect(try await scenario.records.machines.map(\.metadata.name) == ["other"])
            #expect(try await scenario.records.services.map(\.metadata.name).sorted() == ["shop", "web"])
            #expect(try await scenario.covey("network ls -q").contains("late"))
        }
    }

    @Test("a fork whose host loses its power at any point leaves a whole copy, or nothing")
    func interruptedFork() async throws {
        let isSoak = getenv("COVEY_SOAK") != nil
        try await Scenario.with(networks: true) { scenario in
            try await scenario.createShop()
            try await scenario.covey("vm set db --no-ha")
            for victim in isSoak ? ["a", "b", "c"] : ["a"] {
                var calls = isSoak ? 5 : 150
                try #require(try await scenario.fork(cutting: victim, after: calls))
                while isSoak {
                    calls += max(19, calls / 4)
                    try #require(calls < 5000, "no fork succeeds")
                    guard try await scenario.fork(cutting: victim, after: calls) else { break }
                }
            }
            for host in scenario.fleet.hosts {
                #expect(try await scenario.fleet.covey(["doctor", "--leaks", "-q"], on: host).output == "")
            }
        }
    }

    @Test("a stack on several nodes sleeps and wakes together, but not for its own traffic or a backup")
    func sleep() async throws {
        let names = ["db", "app"]
        let file = """
            stack: shop
            x-small: &small { image: img, memory: 128M, disk: 32M, idle: 1m }
            machines:
              db: { <<: *small }
              app: { <<: *small }
            """
        try await Scenario.with(networks: true) { scenario in
            try await scenario.apply(file)
            if try await scenario.machine("db").status.node == scenario.machine("app").status.node {
                try await scenario.covey("vm migrate db --mode suspend")
            }
            try await scenario.write("kept", to: scenario.machine("db"), root: true)
            try await scenario.keepConnecting(to: "app", from: .routed, seconds: 100)
            #expect(try await scenario.records.machines.allSatisfy(\.isSteady))

            let member = TrafficSender.neighbour(try #require(try await scenario.machine("app").spec.networks[0].mac))
            try await scenario.keepConnecting(to: "db", from: member, seconds: 100)
            try await scenario.covey("backup create --stack shop")
            #expect(try await scenario.areAsleep(names))
            #expect(try await scenario.covey("ps").contains("asleep"))
            try await scenario.covey("rm db", exits: 4)
            try await scenario.wake(names, by: "app")

            try await scenario.until("it sleeps again") { _ in try await scenario.areAsleep(names) }
            let host = try await scenario.host(scenario.machine("db").status.node)
            try await scenario.powerOff(host)
            try await scenario.powerOn(host)
            try await scenario.covey("node drain \(host)")
            #expect(try await scenario.areAsleep(names))
            try await scenario.wake(names, by: "db")
            #expect(try await scenario.read(scenario.machine("db"), root: true) == "kept")

            try await scenario.until("it sleeps again") { _ in try await scenario.areAsleep(names) }
            try await scenario.covey("vm suspend app")
            try await scenario.covey("vm stop db")
            try await scenario.keepConnecting(to: "app", from: .routed, seconds: 10)
            try await scenario.keepConnecting(to: "db", from: .routed, seconds: 10)
            #expect(try await scenario.machine("app").isPaused)
            #expect(try await !scenario.machine("db").isUp)
            for refused in ["--idle-stop 1h", "--driver cloud-hypervisor"] {
                #expect(try await scenario.attempt("vm set db \(refused)").code != 0)
            }
        }
    }

    @Test("commands treat a sleeping VM as a running one")
    func commandsDuringSleep() async throws {
        func file(_ seconds: Int) -> String {
            """
            stack: shop
            volumes:
              data: { size: 16M }
            machines:
              db: { image: img, memory: 128M, disk: 32M, idle: 10s, volumes: ["data:/data"], command: [sleep, "\(seconds)"] }
            """
        }
        try await Scenario.with(networks: true) { scenario in
            func fallAsleep() async throws -> VirtualMachine {
                try await scenario.until("it sleeps") { _ in try await scenario.areAsleep(["db"]) }
                return try await scenario.machine("db")
            }
            try await scenario.apply(file(100_000))
            try await scenario.write("kept", to: scenario.machine("db"))
            try await scenario.covey("network create other")
            let first = try await fallAsleep()
            #expect(try !first.hasExited(image: ImageConfiguration()))
            try await scenario.covey("snapshot create db early")
            #expect(try await scenario.covey("snapshot restore early", exits: 4).contains("asleep"))
            try await scenario.covey("vm set db --network other --dry-run", exits: 4)
            try await scenario.covey("vm wait db --for ready")
            try await scenario.apply(file(100_000))
            #expect(try await scenario.areAsleep(["db"]))

            let changed = try await scenario.attempt("vm set db -m 256M")
            #expect(changed.output.contains("next-start"), "\(changed)")
            #expect(try await scenario.machine("db").status.phase == .running)

            try await scenario.covey("volume create extra --size 16M --node \(scenario.host(first.status.node))")
            for line in ["volume attach extra db:/extra", "volume detach extra db"] {
                _ = try await fallAsleep()
                try await scenario.covey(line)
                let machine = try await scenario.machine("db")
                #expect(machine.status.phase == .running && machine.status.volumes == machine.spec.volumeIDs)
            }

            _ = try await fallAsleep()
            try await scenario.apply(file(200_000))
            #expect(try await scenario.read(scenario.machine("db")) == "kept")
            _ = try await fallAsleep()
            try await scenario.covey("stack rm shop")
            for removal in ["--volumes", "--volumes --purge"] {
                try await scenario.apply(file(200_000))
                _ = try await fallAsleep()
                try await scenario.covey("stack rm shop \(removal)")
            }
            // Each VM woke for its stop, unless its volume was purged.
            let events = try await scenario.covey("events --reason stopped").split(separator: "\n")
            #expect(events.count { $0.contains("db") && !$0.contains("suspended") } == 3, "\(events)")
        }
    }

    @Test("a sleeping HA VM leaves a host that shuts down, and fails over from one that is lost")
    func sleepWithFailover() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.covey(
                "vm create --name db \(Scenario.size) --on-partition stop --replicate 1h --idle 10s img")
            try await scenario.write("kept", to: scenario.machine("db"), root: true)
            func hostOfSleeper() async throws -> String {
                try await scenario.until("it sleeps with a final replica") { _ in
                    try await scenario.areAsleep(["db"]) ? try await scenario.machine("db").hasFinalReplica : false
                }
                return try await scenario.host(scenario.machine("db").status.node)
            }
            let first = try await hostOfSleeper()
            #expect(try await scenario.simulated.complete(["system", "shutdown"], on: first).code == 0)
            #expect(try await scenario.areAsleep(["db"]))
            #expect(try await scenario.simulated.complete(["system", "shutdown", "--cancel"], on: first).code == 0)
            let second = try await hostOfSleeper()
            #expect(second != first)

            try await scenario.powerOff(second)
            try await scenario.until("it has failed over") { _ in
                let machine = try await scenario.machine("db")
                return try await scenario.host(machine.status.node) != second && machine.isSteady
            }
            #expect(try await scenario.read(scenario.machine("db"), root: true) == "kept")
        }
    }
}
