import CoveyModel
import CoveyStacks
import Testing

@Suite("A plan does what is declared, and nothing else", .timeLimit(.minutes(10))) struct StackPlanTests {
    private let web = StackResource(
        .machines, "web",
        ["image": .text("debian"), "cpus": .number(1), "memory": .text("256M"), "disk": .text("2G")], stack: "shop",
        revision: 7)

    private func stack(_ fields: [String: StackValue], _ others: StackResource...) -> Stack {
        Stack(name: "shop", resources: others + [StackResource(.machines, "web", fields)])
    }

    @Test("what is not there is made, what is as declared is kept")
    func createAndKeep() throws {
        let declared = stack(["image": .text("debian")], StackResource(.networks, "front"))
        let plan = try StackPlan(declared, there: [web])
        #expect(plan.steps.map(\.action) == [.create, .keep])
        #expect(!plan.isDone)
        #expect(try StackPlan(declared, there: [web, StackResource(.networks, "front")]).isDone)
    }

    @Test("what differs is changed field by field; what is not declared is left alone")
    func change() throws {
        let plan = try StackPlan(stack(["image": .text("debian"), "cpus": .number(4)]), there: [web])
        let step = try #require(plan.steps.first)
        #expect(step.action == .change)
        #expect(step.differences.map(\.field) == ["cpus"])
        #expect(step.there?.revision == 7)
    }

    @Test("a field that is not there is what it is without it")
    func empty() throws {
        #expect(try StackPlan(stack(["image": .text("debian"), "ports": .list([])]), there: [web]).isDone)
        #expect(try !StackPlan(stack(["image": .text("debian"), "ports": .list(["1:1"])]), there: [web]).isDone)
    }

    @Test("what a declaration leaves open of a network is as the machine has it")
    func networks() throws {
        var there = web
        there.fields["networks"] = .list(["front:ip=10.90.0.2,mac=02:00:00:00:00:01"])
        for (declared, isDone) in [
            ("front", true), ("front:ip=10.90.0.2", true), ("front:ip=10.90.0.3", false), ("back", false),
        ] {
            let plan = try StackPlan(stack(["image": .text("debian"), "networks": .list([declared])]), there: [there])
            #expect(plan.isDone == isDone, "\(declared)")
        }
    }

    @Test("what cannot change is refused, or replaced where that is allowed")
    func replace() throws {
        let declared = stack(["image": .text("alpine")])
        let error = try #require(throws: CoveyError.self) { try StackPlan(declared, there: [web]) }
        #expect(error.code == .conflict)
        #expect(error.message.contains("image (debian, declared alpine)"))
        #expect(error.remedy?.contains("--replace") == true)
        #expect(try StackPlan(declared, there: [web], .init(replaces: true)).steps.map(\.action) == [.replace])
    }

    @Test("a network is never replaced: machines stand on it")
    func fixedNetwork() throws {
        let declared = Stack(
            name: "shop", resources: [StackResource(.networks, "front", ["block": .text("10.9.0.0/24")])])
        let there = StackResource(.networks, "front", ["block": .text("10.8.0.0/24")])
        #expect(throws: CoveyError.self) { try StackPlan(declared, there: [there], .init(replaces: true)) }
    }

    @Test("labels of networks and volumes cannot change, and say so")
    func fixedLabels() throws {
        for kind in [StackKind.networks, .volumes] {
            let there = StackResource(kind, "x", ["size": .text("1G"), "labels": .map(["tier": "web"])])
            for (labels, isDone) in [(["tier": "web"], true), (["tier": "front"], false)] {
                let declared = Stack(
                    name: "shop", resources: [StackResource(kind, "x", ["size": .text("1G"), "labels": .map(labels)])])
                guard !isDone else {
                    #expect(try StackPlan(declared, there: [there]).isDone)
                    continue
                }
                let error = try #require(throws: CoveyError.self) { try StackPlan(declared, there: [there]) }
                #expect(error.message.contains("labels (tier=web, declared tier=front)"), "\(error)")
            }
        }
    }

    @Test("a network without IPv6 is as declared with none, and with nothing else")
    func noIPv6() throws {
        let block = try #require(AddressBlock("10.90.0.0/24"))
        let network = Network(
            metadata: Metadata(
                id: Identifier(high: 1, low: 2), name: "front", tenant: "default", labels: [:],
                createdAt: Timestamp(milliseconds: 0)),
            spec: NetworkSpec(block: block), status: NetworkStatus())
        let there = [StackResource(network)]
        for (choice, isDone) in [("none", true), ("auto", false), ("fd00:1::/64", false)] {
            let file = "stack: shop\nnetworks:\n  front: { block6: \"\(choice)\" }"
            let plan = try? StackPlan(StackFile.read(file, path: "s.yaml"), there: there)
            #expect((plan?.isDone ?? false) == isDone, "\(choice)")
        }
        #expect(try !Stack.exported("shop", there).stack.text().contains("block6"))
    }

    @Test("nothing shrinks")
    func shrink() throws {
        let declared = stack(["image": .text("debian"), "disk": .text("1G")])
        let error = try #require(throws: CoveyError.self) { try StackPlan(declared, there: [web]) }
        #expect(error.code == .invalid)
    }

    @Test("what another stack made is not touched")
    func other() throws {
        var there = web
        there.stack = "blog"
        let error = try #require(throws: CoveyError.self) {
            try StackPlan(stack(["image": .text("debian")]), there: [there])
        }
        #expect(error.code == .conflict)
        #expect(error.message.contains("blog"))
    }

    @Test("pruning removes what the stack made and declares no more, machines first, and never a volume")
    func prune() throws {
        let old = [
            StackResource(.networks, "front", stack: "shop"), StackResource(.volumes, "data", stack: "shop"),
            StackResource(.machines, "old", stack: "shop"), StackResource(.machines, "mine"),
            StackResource(.machines, "theirs", stack: "blog"), web,
        ]
        let declared = stack(["image": .text("debian")])
        #expect(try StackPlan(declared, there: old).isDone)
        let steps = try StackPlan(declared, there: old, .init(prunes: true)).steps
        #expect(steps.filter { $0.action == .remove }.map(\.resource.name) == ["old", "front"])
    }

    @Test("what exists, exported and applied again, is as declared")
    func exported() throws {
        var machine = VirtualMachine(
            metadata: Metadata(
                id: Identifier(high: 1, low: 2), name: "web", tenant: "default",
                labels: [Stack.label: "shop", "tier": "web"],
                createdAt: Timestamp(milliseconds: 0)),
            spec: MachineSpec(image: "debian", cpus: 2, memory: .mebibytes(512)), status: MachineStatus())
        machine.spec.environment = ["A": "true"]
        machine.spec.ports = PublishedPort.list("8080:80") ?? []
        machine.spec.networks = [
            NetworkAttachment("front:ip=10.90.0.2,mac=02:00:00:00:00:01"), NetworkAttachment("default:ip=10.88.0.2"),
        ].compactMap { $0 }
        machine.spec.kernel = "6.1.0"
        machine.spec.program = Program(arguments: ["sh", "-c", "exec sleep 60", ""])
        machine.spec.shares = [SharedFolder(tag: "t", hostPath: "/srv/site", path: "/site", readOnly: true, uid: 7)]
        try #require(machine.spec.networks.count == 2 && machine.spec.ports.count == 1)
        // What came of a moment of its life is nothing to declare.
        let plain = machine
        let template = TemplateID(high: 0, low: 1)
        machine.spec.origin = MachineOrigin(machine: MachineID(high: 0, low: 2), name: "first", template: template)
        machine.spec.fork = ForkRequest(template: template, names: ["web-1"])
        let there = [StackResource(machine)]
        #expect(there == [StackResource(plain)])
        #expect(there[0].stack == "shop")
        let (stack, notes) = Stack.exported("shop", there)
        #expect(notes.isEmpty)
        let text = try stack.text()
        #expect(text.contains("/srv/site:/site:ro") && text.contains("exec sleep 60"), "\(text)")
        #expect(!text.contains("mac=") && !text.contains("10.88") && !text.contains("restart"), "\(text)")
        #expect(try StackPlan(StackFile.read(text, path: "s.yaml"), there: there).isDone, "\(text)")
        // What no stack can say is not dropped in silence.
        machine.spec.files = [MachineFile(path: "/x", mode: 0o644, size: 1)]
        machine.spec.program?.user = "dev"
        machine.spec.expiresAt = Timestamp(milliseconds: 1)
        let told = Stack.exported("shop", [StackResource(machine)]).notes
        let line = try #require(told.first)
        for what in ["vm web ", "files", "time to live", "command's user"] {
            #expect(line.contains(what), "\(told)")
        }
    }
}
