import CoveyHistories
import CoveyModel
import CoveyStacks
import CoveySystem
import CoveyTesting
import Glibc
import Testing

/// A stack file that is edited at random, and what its user has set by hand.
private struct Editor {
    private static let values: [(key: String, choices: [String])] = [
        ("cpus", ["1", "2"]), ("memory", ["128M", "160M"]), ("args", ["[sleep, a]", "[sleep, b]"]),
        ("user", ["nobody", "root"]), ("workdir", ["/a", "/b"]), ("egress", ["closed", "open"]),
        ("description", ["one", "two"]), ("stopTimeout", ["5s", "20s"]), ("priority", ["1", "5"]),
        ("kernel", ["other"]), ("networks", ["[front]", "[back, front]"]), ("diskLimit", ["50M"]),
        ("noInit", ["true"]), ("onHostShutdown", ["suspend"]),
    ]
    private static let machineValues = [("restart", ["always"]), ("idleStop", ["9h"]), ("onExpiry", ["stop"])]
    private static let serviceValues = [("replicas", ["1", "2"]), ("drainTimeout", ["1s", "2s"])]
    private static let entries: [(key: String, choices: [String])] = [
        ("env", ["A=a", "B=b", "B=c"]), ("labels", ["tier=a", "tier=b", "x=y"]), ("secrets", ["S=one", "T=two"]),
        ("files", ["f0=/etc/f0", "f1=/etc/f1"]), ("tmpfs", ["/t", "/u"]), ("sysctls", ["vm.swappiness=1"]),
    ]
    /// Each is had by at most one VM.
    private static let claims = [
        ("ports", "20001:80"), ("ports", "20002:81"), ("clusterPorts", "20003:82"), ("volumes", "a:"),
        ("volumes", "b:"),
    ]
    private static let networkValues = [("mtu", ["1400"]), ("hostAccess", ["true"]), ("egress", ["closed"])]
    /// With the key that overwrites each when a file declares it.
    private static let byHand: [(option: String, key: String?)] = [
        ("-e HAND=1", nil), ("--label hand=1", nil), ("--secret OWN=two", nil), ("--cluster-port 20009:89", nil),
        ("--stop-timeout 7s", "stopTimeout"), ("--description hand", "description"), ("--memory 192M", "memory"),
    ]

    struct Member {
        var values: [String: String] = [:]
        var entries: [String: [String]] = [:]
        var hand: [(option: String, key: String?)] = []
    }

    var random: SeededGenerator
    var members = ["one": Member(), "two": Member(), "svc": Member()]
    var networks: [String: [String: String]] = ["front": [:], "back": [:]]
    var sizes = ["a": 16, "b": 16]
    var contents = ["f0": "0", "f1": "0"]
    private var count = 0

    init(seed: UInt64) { random = SeededGenerator(seed: seed) }

    var file: String {
        var lines = ["stack: s", "networks:"]
        func keys(_ values: [String: String]) -> [String] { values.map { "    \($0): \($1)" }.sorted() }
        for (name, values) in networks.sorted(by: { $0.key < $1.key }) { lines += ["  \(name):"] + keys(values) }
        lines += ["volumes:"] + sizes.map { "  \($0): { size: \($1)M }" }.sorted()
        for (heading, names) in [("machines:", machines), ("services:", members["svc"] == nil ? [] : ["svc"])] {
            lines.append(heading)
            for name in names {
                guard let member = members[name] else { continue }
                var values = ["image": "img", "disk": "32M", "node": "a"].merging(member.values) { $1 }
                if name == "svc" { values["minReady"] = "0s" }
                for (key, items) in member.entries where !items.isEmpty {
                    values[key] = "\(key == "files" ? items.map { $0.replacing("=", with: ":") } : items)"
                }
                lines += ["  \(name):"] + keys(values)
            }
        }
        return lines.joined(separator: "\n") + "\n"
    }

    /// The commands that set all that is still set by hand.
    var handCommands: [String] {
        members.sorted { $0.key < $1.key }.flatMap { name, member in member.hand.map { Self.command(name, $0.option) } }
    }

    private var machines: [String] { members.keys.filter { $0 != "svc" }.sorted() }

    mutating func edit() {
        count += 1
        let name = pick(members.keys.sorted())
        switch Int.random(in: 0..<20, using: &random) {
        case 0..<5:
            let (key, choices) = pick(Self.values + (name == "svc" ? Self.serviceValues : Self.machineValues))
            let value = pick(choices)
            members[name]?.values[key] = value
        case 5..<8:
            let (key, choices) = pick(Self.entries)
            let entry = pick(choices)
            members[name]?.entries[key]?.removeAll { $0.prefix { $0 != "=" } == entry.prefix { $0 != "=" } }
            members[name]?.entries[key, default: []].append(entry)
        case 8..<12: drop(from: name)
        case 12..<15:
            let (key, item) = pick(Self.claims)
            for other in machines { members[other]?.entries[key]?.removeAll { $0.hasPrefix(item) } }
            let entry = key == "volumes" ? item + pick(["/\(item.dropLast())", "/mnt/\(item.dropLast())"]) : item
            let owner = pick(machines)
            members[owner]?.entries[key, default: []].append(entry)
        case 15: contents[pick(["f0", "f1"])] = "\(count)"
        case 16:
            let (key, choices) = pick(Self.networkValues)
            let network = pick(["front", "back"])
            let value = networks[network]?[key] == nil ? choices[0] : nil
            networks[network]?[key] = value
        case 17: sizes[pick(["a", "b"]), default: 0] += 1
        case 18:
            let (key, value) = pick([("image", "img2"), ("disk", "48M")])
            members[name]?.values[key] = value
        default:
            // The old VM is pruned, and the new one takes its ports and volumes.
            var renamed = members.removeValue(forKey: pick(machines))
            renamed?.hand = []
            members["vm\(count)"] = renamed
        }
    }

    /// Returns the command.
    mutating func setByHand() -> String {
        let name = pick(members.keys.sorted())
        let change = pick(Self.byHand)
        members[name]?.hand.removeAll { $0.option == change.option }
        members[name]?.hand.append(change)
        return Self.command(name, change.option)
    }

    /// The file's values have replaced those that were set by hand.
    mutating func noteApplied() {
        for (name, member) in members { members[name]?.hand.removeAll { $0.key.flatMap { member.values[$0] } != nil } }
    }

    private mutating func drop(from name: String) {
        guard let member = members[name] else { return }
        let entries = member.entries.flatMap { key, items in items.map { [key, $0] } }
        let all = (member.values.keys.map { [$0] } + entries).sorted { $0.lexicographicallyPrecedes($1) }
        guard !all.isEmpty else { return }
        let dropped = pick(all)
        members[name]?.values[dropped[0]] = nil
        members[name]?.entries[dropped[0]]?.removeAll { $0 == dropped.last }
    }

    private static func command(_ name: String, _ option: String) -> String {
        "\(name == "svc" ? "service update" : "vm set") \(name) \(option)"
    }

    private mutating func pick<T>(_ values: [T]) -> T { values[Int.random(in: values.indices, using: &random)] }
}

extension Scenario {
    /// The stack's networks, VMs, services and replicas as `NAME KEY VALUE`, without what the daemon picks at random.
    fileprivate func describeStack() async throws -> Set<String> {
        let records = try await records
        var lines: Set<String> = []
        func add(_ resource: StackResource, as name: String, _ spec: MachineSpec? = nil) {
            var fields = resource.fields
            fields["block"] = nil
            fields["networks"] = spec.map { .list($0.networks.map(\.network)) }
            fields["kernel"] = spec.map { .text(($0.nextKernel?.id ?? $0.kernelID)?.description ?? "") }
            fields["files"] = spec.map { .list($0.files.map { "\($0)" }.sorted()) }
            fields["volumes"] = .list(resource.items("volumes").sorted())
            for field in resource.kind.fields {
                let unset = ["onExpiry": StackValue.text("delete"), "onHostShutdown": .text("stop")][field.name]
                guard let value = fields[field.name], ![unset, field.standard, field.empty].contains(value) else {
                    continue
                }
                lines.insert("\(name) \(field.name) \(value.shown)")
            }
        }
        for machine in records.machines where !machine.spec.deleting {
            let name = machine.spec.service.map { "\($0.name)/\($0.slot)" } ?? machine.metadata.name
            add(StackResource(machine), as: name, machine.spec)
            lines.insert("\(name) is \(machine.status.phase)")
        }
        for service in records.services { add(StackResource(service), as: "service", service.spec.current.machine) }
        for network: Network in try await list("network ls") where network.metadata.labels[Stack.label] != nil {
            add(StackResource(network), as: network.metadata.name)
        }
        return lines
    }

    fileprivate func volumeSizes() async throws -> [VolumeID: ByteCount] {
        Dictionary(uniqueKeysWithValues: try await records.volumes.map { ($0.metadata.id, $0.spec.size) })
    }
}

extension HistoryTests {
    @Test("after random edits of its file, a stack equals a fresh apply of the last file plus what was set by hand")
    func editsEqualFreshApply() async throws {
        let isSoak = getenv("COVEY_SOAK") != nil
        let sequences = getenv("COVEY_EDITS").flatMap { Int(String(cString: $0)) } ?? (isSoak ? 25 : 1)
        let seed = sequences == 1 ? 1 : TestSeed.value
        var editor = Editor(seed: seed)
        try await Scenario.with(networks: true) { scenario in
            try await scenario.covey("kernel import \(scenario.fleet.materials.kernel) --name other --no-default")
            try await scenario.covey("image register img2 \(scenario.fleet.materials.image) --env V=2")
            for name in ["one", "two"] { try await scenario.simulated.createSecret(name) }
            let images = try await scenario.covey("image ls -q")
            func apply() async throws {
                for (name, text) in editor.contents {
                    try writeFileAtomically("\(scenario.fleet.directory)/\(name)", Array(text.utf8))
                }
                let before = try await scenario.volumeSizes()
                let reply = try await scenario.attempt("apply --replace --prune -f \(scenario.store(editor.file))")
                try #require(reply.code == 0, "seed \(seed): \(reply)\n\(editor.file)")
                let after = try await scenario.volumeSizes()
                #expect(before.allSatisfy { after[$0.key] ?? ByteCount(0) >= $0.value }, "seed \(seed)")
                #expect(after.values.sorted() == editor.sizes.values.sorted().map { .mebibytes(Int64($0)) })
            }
            for _ in 0..<16 { editor.edit() }
            try await apply()
            for _ in 0..<sequences {
                for _ in 0..<4 {
                    try await scenario.covey(editor.setByHand())
                    for _ in 0..<6 { editor.edit() }
                    try await apply()
                    editor.noteApplied()
                }
                #expect(try await scenario.isApplied(editor.file), "seed \(seed)")
                let edited = try await scenario.describeStack()
                try await scenario.apply("stack: s", "--prune")
                #expect(try await scenario.describeStack().isEmpty)
                try await apply()
                for line in editor.handCommands { try await scenario.covey(line) }
                // A label that is set by hand reaches only new replicas.
                let differing = try await scenario.describeStack().symmetricDifference(edited)
                    .filter { !($0.hasPrefix("svc/") && $0.contains(" labels ")) }
                #expect(differing.isEmpty, "seed \(seed): \(differing.sorted()), of \(edited.sorted())\n\(editor.file)")
                #expect(try await scenario.covey("image ls -q") == images)
            }
        }
    }

    private static func site(_ keys: String, name: String = "shop") -> String {
        "stack: \(name)\nmachines:\n  \(name)-web: { image: img, memory: 128M, disk: 32M, \(keys) }\n"
    }

    @Test("a deleted line and an edited file are changes, also after a fork and a restore, and a VM restarts for them")
    func lostKeys() async throws {
        try await Scenario.with(networks: true) { scenario in
            let certificate = "\(scenario.fleet.directory)/cert"
            try writeFileAtomically(certificate, Array("old".utf8))
            let files = "files: [cert:/etc/cert]"
            try await scenario.apply(Self.site("\(files), ports: ['20001:80', '20002:81'], env: {A: a, B: b}"))
            try await scenario.covey("vm set shop-web -p 20003:82")
            try await scenario.covey("backup create --stack shop")
            try await scenario.covey("stack fork shop --as pr")
            try await scenario.covey("backup restore --stack shop --as back")
            let first = try await scenario.machine("shop-web")

            let fewer = "\(files), ports: ['20001:80'], env: {A: a}"
            let plan = try await scenario.covey("apply -f \(scenario.store(Self.site(fewer)))")
            #expect(plan.contains("restart") && plan.contains("env: A=a, B=b -> A=a"), "\(plan)")
            let changed = try await scenario.machine("shop-web")
            #expect(changed.spec.ports.map(\.guestPort).sorted() == [80, 82])
            #expect(
                changed.metadata.id == first.metadata.id
                    && changed.status.runGeneration == first.status.runGeneration + 1)
            #expect(changed.status.phase == .running && changed.awaitingRestart.isEmpty)
            for copy in ["pr", "back"] {
                try await scenario.covey("apply -f \(scenario.store(Self.site("\(files), env: {A: a}", name: copy)))")
                let spec = try await scenario.machine("\(copy)-web").spec
                #expect(spec.environment == ["A": "a"])
                #expect(spec.ports.map(\.guestPort) == [82])
            }

            try writeFileAtomically(certificate, Array("new".utf8))
            let refusal = try await scenario.covey("apply -f \(scenario.store(Self.site(fewer)))", exits: 4)
            #expect(refusal.contains("/etc/cert edited"))
            #expect(try await scenario.apply(Self.site(fewer)).contains("/etc/cert (edited)"))
            let replaced = try await scenario.machine("shop-web").spec
            #expect(replaced.files.map(\.content) == [Array("new".utf8)] && replaced.ports.count == 2)

            try await scenario.covey("vm suspend shop-web")
            #expect(try await scenario.apply(Self.site(files), exits: 4).contains("would lose its memory"))
        }
    }

    @Test("a replaced VM keeps the expiry that was set by hand")
    func expiryByHand() async throws {
        try await Scenario.with(networks: true) { scenario in
            try await scenario.apply(Self.site("user: root"))
            try await scenario.fleet.pass(.seconds(120))
            try await scenario.covey("vm set shop-web --ttl 1h")
            let old: VirtualMachine = try await scenario.machine("shop-web")
            try await scenario.fleet.pass(.seconds(120))
            try await scenario.apply(Self.site("user: root, tmpfs: [/t]"))
            let new: VirtualMachine = try await scenario.machine("shop-web")
            #expect(new.metadata.id != old.metadata.id)
            let delay = try #require(new.spec.expiresAt).since(#require(old.spec.expiresAt))
            #expect(delay >= .zero && delay < .seconds(100))
        }
    }

    @Test("an unchanged file keeps a VM that was restored from its backup")
    func restoredMember() async throws {
        try await Scenario.with(networks: true) { scenario in
            try writeFileAtomically("\(scenario.fleet.directory)/cert", Array("old".utf8))
            let file: String = Self.site("files: [cert:/etc/cert], ttl: 9h")
            try await scenario.apply(file)
            let backup = try await scenario.covey("backup create shop-web").split(separator: "\n")[0]
            try await scenario.covey("vm rm -f shop-web")
            try await scenario.covey("backup restore \(backup)")
            let restored: VirtualMachine = try await scenario.machine("shop-web")
            #expect(restored.status.hasFiles == true && restored.spec.files.count == 1)
            try await scenario.apply(file)
            #expect(try await scenario.machine("shop-web").metadata.id == restored.metadata.id)
        }
    }

    @Test("a dry run refuses a VM's growth beyond the quota, whatever an earlier step changes")
    func growth() async throws {
        func file(_ first: String, _ second: String) -> String {
            "stack: shop\nmachines:\n  one: { image: img, disk: 32M, noStart: true, \(first) }\n"
                + "  two: { image: img, disk: 32M, noStart: true, \(second) }\n"
        }
        try await Scenario.with(networks: true) { scenario in
            try await scenario.covey("quota set default --cpus 2")
            try await scenario.apply(file("memory: 160M", "memory: 128M"))
            for first in ["memory: 192M", "memory: 128M"] {
                let refusal: String = try await scenario.apply(
                    file(first, "memory: 128M, cpus: 2"), "--dry-run", exits: 7)
                #expect(refusal.contains("cpus quota"))
            }
        }
    }

    @Test("a dry run refuses what the real run does, and that refuses before it changes anything")
    func refusals() async throws {
        func file(_ keys: String, _ more: String = "") -> String {
            """
            stack: shop
            volumes: { data: { size: 16M } }
            networks: { front: { block: 10.99.0.0/24 }\(more) }
            machines:
              first: { image: img, disk: 32M, node: a, networks: [front], ports: ['20001:80'], volumes: ['data:/d'] }
            \(keys)
            """
        }
        func second(_ keys: String) -> String { file("  second: { image: img, disk: 32M, \(keys) }") }
        let cases: [(file: String, code: Int32, cause: String)] = [
            (second("networks: [missing]"), 3, "network missing"), (second("volumes: ['none:/n']"), 3, "volume none"),
            (second("labels: {a: \(String(repeating: "x", count: 100_000))}"), 2, "labels"),
            (second("secrets: [A=none]"), 3, "secret none"), (second("volumes: ['data:/d']"), 4, "volume data"),
            (second("node: a, ports: ['20001:81']"), 4, "port 20001"), (second("nodeLabels: {gpu: a}"), 7, "no node"),
            (second("networks: ['front:ip=10.98.0.7']"), 2, "not in network"), (second("cpus: 2"), 7, "cpus quota"),
            (file("", ", back: { block: 10.99.0.0/25 }"), 4, "overlap"),
            (file("services:\n  api: { image: img, restart: never }"), 2, "--restart"),
        ]
        try await Scenario.with(networks: true) { scenario in
            try await scenario.covey("quota set default --cpus 2")
            let networks = try await scenario.covey("network ls -q")
            for (file, code, cause) in cases {
                for options in ["--dry-run", ""] {
                    let reply = try await scenario.attempt("apply \(options) -f \(scenario.store(file))")
                    #expect(reply.code == code && reply.error.contains(cause), "\(cause): \(reply.error.prefix(400))")
                }
            }
            let records = try await scenario.records
            #expect(records.machines.isEmpty && records.volumes.isEmpty)
            #expect(try await scenario.covey("network ls -q") == networks)

            try await scenario.apply(second("protected: true, noStart: true"))
            for options in ["--dry-run", ""] {
                #expect(try await scenario.apply("stack: shop", "--prune \(options)", exits: 4).contains("protected"))
            }
            #expect(try await scenario.records.machines.count == 2)

            try await scenario.covey("vm stop first")
            #expect(try await scenario.attempt("vm clone first copy").error.contains("writes to volume data"))
            #expect(try await scenario.records.machines.count == 2)
            try await scenario.covey("quota set default --cpus 3")
            try await scenario.covey("vm clone first copy --without-volumes")
            #expect(try await scenario.machine("copy").spec.volumes.isEmpty)
        }
    }
}
