import CoveyHistories
import CoveyModel
import CoveyStacks
import CoveyTesting
import FoundationEssentials
import Glibc
import Testing

/// Random stack files for the VM `vm` and the service `svc`, and random changes by hand.
private struct Author {
    private static let common: [(key: String, values: [String])] = [
        ("cpus", ["1", "2"]), ("cpuLimit", ["0.5", "!reset"]), ("memory", ["128M", "160M"]),
        ("env", ["{A: a}", "{A: b, B: b}", "{}"]), ("labels", ["{tier: a}", "{tier: b, x: y}", "!reset"]),
        ("args", ["[sleep, a]", "[sleep, b]", "!reset"]), ("user", ["nobody", "root", "!reset"]),
        ("workdir", ["/a", "/b", "!reset"]), ("hostname", ["h", "!reset"]), ("egress", ["closed", "open", "!reset"]),
        ("tmpfs", ["[/t]", "[]"]), ("description", ["one", "two", "!reset"]), ("stopTimeout", ["5s", "10s"]),
        ("secretFiles", ["[/run/s=one]", "[/run/s=two]", "[]"]), ("secrets", ["[S=one]", "[]"]),
        ("priority", ["0", "5"]), ("diskLimit", ["50M", "none"]), ("kernel", ["kernel", "other"]),
        ("volumes", ["[NAME-a:/a]", "[NAME-b:/b, NAME-a:/a]", "[NAME-a:/a, NAME-b:/b]", "[]"]),
        ("clusterPorts", ["[PORT:80]", "[PORT:81]", "[]"]), ("onPartition", ["keep"]),
    ]
    private static let ofMachines = [
        ("restart", ["always", "never"]), ("startAtBoot", ["true", "false"]), ("idleStop", ["9h", "none"]),
    ]
    private static let byHand = [
        "--egress closed", "-e HAND=1", "--label hand=1", "--memory 192M", "--stop-timeout 7s", "--description hand",
        "--secret HAND=two", "--kernel other", "--ha --replicate 1h", "--volume NAME-c:/c",
    ]

    var random: SeededGenerator

    mutating func file() -> String {
        var text = "stack: s\nvolumes:\n"
        for name in ["vm-a", "vm-b", "vm-c", "svc-a", "svc-b", "svc-c"] { text += "  \(name): { size: 16M }\n" }
        text += "machines:\n" + workload("vm", port: 30001, Self.common + Self.ofMachines)
        return text + "services:\n" + workload("svc", port: 30002, Self.common + [("drainTimeout", ["1s", "2s"])])
            + "    minReady: 0s\n"
    }

    mutating func change() -> String {
        if Int.random(in: 0..<5, using: &random) == 0 { return "image tag --force \(pick(["img", "img2"])) app" }
        let (verb, name) = pick([("vm set", "vm"), ("service update", "svc")])
        return "\(verb) \(name) \(pick(Self.byHand).replacing("NAME", with: name))"
    }

    private mutating func workload(_ name: String, port: Int, _ keys: [(key: String, values: [String])]) -> String {
        var text = "  \(name):\n    image: \(pick(["app", "app", "app", "img2"]))\n    disk: 32M\n"
        for (key, values) in keys where Int.random(in: 0..<4, using: &random) == 0 {
            text += "    \(key): \(pick(values).replacing("NAME", with: name).replacing("PORT", with: "\(port)"))\n"
        }
        return text
    }

    private mutating func pick<T>(_ values: [T]) -> T { values[Int.random(in: values.indices, using: &random)] }
}

private struct PrintedStep: Decodable {
    struct Field: Decodable {
        let name: String
        let from: String?
        let to: String
    }

    let action: String
    let name: String
    let fields: [Field]
}

/// A VM or a service as a plan would show it, with what its names stand for.
private struct Observed: Equatable {
    var values: [String: String] = [:]
    var image: ImageID?
    var kernel: KernelID?
    var generation: Int64
    var id: String

    init(_ resource: StackResource, _ machine: VirtualMachine, generation: Int64) {
        for field in resource.kind.fields where field.name != "command" {
            var value = resource.fields[field.name] ?? field.standard ?? field.empty ?? .unset
            if field.name == "volumes", case .list(let items) = value { value = .list(items.sorted()) }
            values[field.name] = value == .unset ? "none" : value.shown
        }
        image = machine.spec.imageID
        kernel = machine.spec.nextKernel?.id ?? machine.spec.kernelID
        self.generation = generation
        id = "\(machine.metadata.id)"
    }
}

extension Scenario {
    fileprivate func observe() async throws -> [String: Observed] {
        let records = try await records
        var found: [String: Observed] = [:]
        for machine in records.machines where machine.spec.service == nil {
            found[machine.metadata.name] = Observed(
                StackResource(machine), machine, generation: machine.metadata.generation)
        }
        for service in records.services {
            found[service.metadata.name] = Observed(
                StackResource(service), service.template, generation: service.metadata.generation)
        }
        return found
    }

    fileprivate func plan(_ file: String, _ options: String = "") async throws -> [PrintedStep] {
        let text = try await apply(file, "-o json \(options)")
        return try JSONDecoder().decode([String: [PrintedStep]].self, from: Data(text.utf8))["items"] ?? []
    }

    /// Whether a second apply of a file would change nothing.
    func isApplied(_ file: String) async throws -> Bool {
        let steps = try await plan(file, "--dry-run").filter { $0.action != "keep" }
        for step in steps { Issue.record("\(step)") }
        return steps.isEmpty
    }
}

// What apply prints is what it does, and nothing stops for a successor that cannot start.
extension HistoryTests {
    @Test("for random stack files and changes by hand, what changes is what the plan printed, and only once")
    func planIsAction() async throws {
        let rounds = getenv("COVEY_SOAK") == nil ? 6 : 150
        let seed = getenv("COVEY_SOAK") == nil ? 1 : TestSeed.value
        var author = Author(random: SeededGenerator(seed: seed))
        try await Scenario.with(networks: true) { scenario in
            try await scenario.covey("kernel import \(scenario.fleet.materials.kernel) --name other")
            try await scenario.covey("image register img2 \(scenario.fleet.materials.image) --env V=2")
            try await scenario.covey("image tag img app")
            for name in ["one", "two"] { try await scenario.simulated.createSecret(name) }
            try await scenario.apply(author.file())
            var applied = 0
            for _ in 0..<rounds {
                for _ in 0..<2 { _ = try await scenario.attempt(author.change()) }
                let file = author.file()
                let context: Comment = "seed \(seed), file:\n\(file)"
                let before = try await scenario.observe()
                guard try await scenario.attempt("apply --replace --dry-run -f \(scenario.store(file))").code == 0
                else {
                    #expect(try await scenario.observe() == before, context)
                    continue
                }
                let steps = try await scenario.plan(file)
                let after = try await scenario.observe()
                for step in steps {
                    guard let old = before[step.name], let new = after[step.name] else { continue }
                    let printed = Set(step.fields.map(\.name))
                    #expect(Set(old.values.keys.filter { old.values[$0] != new.values[$0] }) == printed, context)
                    for field in step.fields where field.name != "volumes" {
                        #expect(new.values[field.name] == field.to, context)
                    }
                    #expect(old.image == new.image || printed.contains("image"), context)
                    #expect(old.kernel == new.kernel || printed.contains("kernel"), context)
                    #expect((old.id != new.id) == (step.action == "replace"), context)
                }
                #expect(try await scenario.plan(file).allSatisfy { $0.action == "keep" }, context)
                #expect(try await scenario.observe() == after, context)
                applied += 1
            }
            #expect(applied > rounds / 2)
        }
    }

    private static let guarded = """
        stack: shop
        volumes:
          data: { size: 16M }
        machines:
          job: { image: img, memory: 128M, disk: 32M, args: [sleep, V], secrets: [PW=pw] }
        services:
          db: { image: img, memory: 128M, disk: 32M, minReady: 0s, env: {V: V}, secrets: [PW=pw], volumes: ["data:/data"] }
        """

    @Test("no update, rollback or replacement stops a VM for a successor that cannot start")
    func preflight() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.simulated.createSecret("pw")
            try await scenario.apply(Self.guarded)
            try await scenario.covey("service update db -e W=1")
            try await scenario.covey("snapshot schedule job --every 9h --keep 1")
            let running = {
                try await Set(scenario.records.machines.filter { $0.status.phase == .running }.map(\.metadata.id))
            }
            let before = try await running()
            #expect(try await scenario.attempt("secret rm pw").error.contains("still used by service db, vm job"))
            let changed = Self.guarded.replacing("V]", with: "V2]").replacing("V}", with: "V2}")
            for line in ["service update db --force", "service update db --force --dry-run", "service rollback db"] {
                #expect(try await scenario.covey(line, exits: 3).contains("secret pw"))
            }
            let refusal = try await scenario.apply(changed, exits: 3)
            #expect(refusal.contains("machine job: secret pw") && refusal.contains("service db: secret pw"))

            try await scenario.simulated.createSecret("pw")
            try await scenario.covey("volume create taken --size 16M")
            try await scenario.covey("vm create --name other \(Scenario.size) --volume taken:/t --no-start img")
            let taken = try #require(try await scenario.machine("other").spec.networks.first?.address)
            let own = try await scenario.machine("job").spec.networks
            for keys in ["volumes: [taken:/t]", "networks: [\"default:ip=\(taken)\"]"] {
                try await scenario.apply(changed.replacing("V2]", with: "V2], \(keys)"), exits: 4)
            }
            try await scenario.apply(changed.replacing("V2]", with: "V2], nodeLabels: {gpu: a}"), exits: 7)
            try await scenario.covey("quota set default --cpus 3")
            try await scenario.apply(changed.replacing("V2]", with: "V2], cpus: 2"), exits: 7)
            #expect(try await running() == before)

            try await scenario.apply(changed)
            #expect(try await running().isDisjoint(with: before))
            #expect(try await scenario.machine("job").spec.snapshots?.keep == 1)
            #expect(try await scenario.machine("job").spec.networks == own)
            #expect(try await scenario.covey("volume rm data", exits: 4).contains("service db"))
        }
    }

    @Test("a replacement whose daemon loses its power at any point keeps the VM, and what was set by hand")
    func interruptedReplacement() async throws {
        let step = getenv("COVEY_SOAK") == nil ? 24 : 1
        func file(_ version: Int) -> String {
            "stack: shop\nmachines:\n  job: { image: img, memory: 128M, disk: 32M, node: b, args: [sleep, v\(version)] }"
        }
        try await Scenario.with(networks: true) { scenario in
            try await scenario.apply(file(0))
            try await scenario.covey("vm set job --egress closed")
            try await scenario.covey("backup schedule job --every 9h --keep 1")
            var finishedByOthers = 0
            for calls in stride(from: step, to: 1000, by: step) {
                let old = try await scenario.machine("job")
                let words = ["apply", "--replace", "-f", try scenario.store(file(calls))]
                try await scenario.fleet.doom("a", delay: calls)
                // Unlike `attempt`, this leaves a command that waits for the daemon's return.
                let reply = try await scenario.fleet.covey(words, on: "a")
                guard try scenario.simulated.endDoom(of: "a") else { break }
                try await scenario.powerOff("a")
                let job = try await scenario.eventually("job runs") { records in
                    records.machines.first { $0.status.phase == .running && !$0.spec.deleting }
                }
                if reply.code != 0, job.metadata.id != old.metadata.id { finishedByOthers += 1 }
                #expect(StackResource(job).fields["egress"] == StackResource(old).fields["egress"], "\(calls) calls")
                #expect(job.spec.backups?.keep == 1, "\(calls) calls")
                try await scenario.powerOn("a")
            }
            #expect(finishedByOthers > 0)
            print("replacement: \(finishedByOthers) were finished after the cut")
        }
    }

    @Test("a service waits for its lost volume by name, apply fails until then, and a backup takes its place")
    func lostVolume() async throws {
        func file(_ version: Int, declaresVolume: Bool) -> String {
            "stack: shop\n" + (declaresVolume ? "volumes:\n  uploads: { size: 16M }\n" : "") + """
                services:
                  files:
                    { image: img, memory: 128M, disk: 32M, minReady: 0s, progressDeadline: 20s, env: {V: v\(version)},
                      volumes: ["uploads:/data"] }
                """
        }
        try await Scenario.with(networks: true) { scenario in
            try await scenario.covey("volume create uploads --size 16M --node c")
            try await scenario.apply(file(1, declaresVolume: false))
            try await scenario.write("saved", to: scenario.writer(of: "uploads"))
            let backup = try await scenario.covey("backup create files").split(separator: "\n")[0]
            try await scenario.powerOff("c")
            try await scenario.until("c is removed") { _ in try await scenario.attempt("node rm --force c").code == 0 }

            #expect(
                try await scenario.apply(file(2, declaresVolume: false), exits: 3).contains("volume uploads is gone"))
            #expect(
                try await scenario.apply(file(1, declaresVolume: true), exits: 3).contains("volume uploads is gone"))
            for options in ["", "--dry-run"] {
                let refusal: String = try await scenario.apply(file(1, declaresVolume: false), options, exits: 1)
                #expect(refusal.contains("makes no progress"))
            }
            #expect(try await scenario.covey("backup create --stack shop", exits: 4).contains("lacks volume uploads"))
            #expect(
                try await scenario.covey("backup restore \(backup) --as back", exits: 4).contains("--service files"))
            #expect(try await scenario.records.volumes.isEmpty)

            try await scenario.covey("backup restore \(backup) --service files")
            #expect(try await scenario.read(scenario.writer(of: "uploads")) == "saved")
            try await scenario.apply(file(2, declaresVolume: true))

            // Into a slot that has a volume.
            try await scenario.write("later", to: scenario.writer(of: "uploads"))
            try await scenario.covey("backup restore \(backup) --service files")
            #expect(try await scenario.read(scenario.writer(of: "uploads")) == "saved")
            #expect(try await scenario.records.volumes.map(\.metadata.name) == ["uploads"])
            let entry = try #require(try await scenario.trash().first { $0.id.hasPrefix("trash:volume") })
            try await scenario.covey("trash restore \(entry.id) --as former")
            #expect(try await scenario.read(volume: "former") == "later")

            try await scenario.covey("backup restore \(backup) --volumes-only", exits: 4)
            try await scenario.covey("backup restore \(backup) --volumes-only --replace", exits: 4)
            try await scenario.write("again", to: scenario.writer(of: "uploads"))
            try await scenario.covey("service rm files")
            try await scenario.covey("backup restore \(backup) --volumes-only --replace")
            #expect(try await scenario.read(volume: "uploads") == "saved")
        }
    }
}
