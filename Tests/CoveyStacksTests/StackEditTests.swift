import CoveyModel
import CoveyStacks
import Testing

@Suite("A plan resets what the file has lost, and keeps what was set by hand", .timeLimit(.minutes(10)))
struct StackEditTests {
    private func file(_ keys: String) throws -> Stack {
        try StackFile.read("stack: s\nmachines:\n  web: {image: x, \(keys) }", path: "s")
    }

    /// What is stored after a file was applied.
    private func applied(_ stack: Stack) throws -> AppliedStack {
        var state = AppliedStack()
        state.values = try StackPlan(stack, there: []).applied { _ in true }
        state.defaults = ["cpus": "1", "memory": "256M", "driver": "qemu", "accel": "auto"]
        return state
    }

    private func changes(_ step: StackStep?) -> [String] {
        step?.differences.map { "\($0.field) \($0.to.shown)" } ?? []
    }

    @Test(
        "a key or an entry returns to its default unless somebody has changed it",
        arguments: [
            ("memory: 1G, cpus: 2", "memory: 1G, cpus: 4", "", ["memory 256M"]),
            ("env: {A: a, B: b}", "env: {A: a, B: b, H: h}", "env: {A: a}", ["env A=a, H=h"]),
            ("env: {A: a, B: b}", "env: {A: a, B: hand}", "", ["env B=hand"]),
            ("env: {A: a}", "env: {A: a, H: h}", "env: !reset", ["env none"]),
            ("ports: ['80']", "ports: ['30000:80', '9:9']", "", ["ports 9:9"]),
            ("ports: ['80']", "ports: ['30000:80', '18080:80']", "", ["ports 18080:80"]),
            ("ttl: 2h", "ttl: none", "ttl: 2h", []), ("ttl: 2h", "ttl: 5h", "ttl: 2h", []),
            ("ttl: 2h", "ttl: 5h", "", ["ttl none"]), ("ttl: 2h", "ttl: 2h", "ttl: 3h", ["ttl 3h"]),
            ("ports: ['1:1']", "ports: ['1:1', '2:2']", "ports: ['2:3']", ["ports 2:3"]),
            ("volumes: ['a:/a']", "volumes: ['a:/a', 'h:/h']", "volumes: ['b:/a']", ["volumes b:/a, h:/h"]),
            ("networks: [front]", "networks: ['front:ip=10.0.0.2']", "", ["networks default"]),
            ("disk: 20G, kernel: k", "disk: 20G, kernel: k", "", ["kernel default", "disk 10G"]),
            ("args: [a]", "args: [a], ", "command: [b]", ["command b"]),
            ("health: 'tcp:1', healthPeriod: 3s", "health: 'tcp:1', healthPeriod: 3s", "", ["health none"]),
            (
                "health: 'tcp:1', healthPeriod: 3s", "health: 'tcp:1', healthPeriod: 3s", "health: 'tcp:1'",
                ["healthPeriod 10s"]
            ),
            ("backupEvery: 1h, backupKeep: 2", "backupEvery: 1h, backupKeep: 2", "", ["backupEvery none"]),
        ])
    func reset(_ last: String, _ present: String, _ new: String, _ expected: [String]) throws {
        let plan = try StackPlan(
            file(new), there: file(present).resources, applied: applied(file(last)), .init(replaces: true))
        #expect(changes(plan.steps.first).map { $0.replacing("127.0.0.1:", with: "") } == expected)
        #expect(plan.steps.first?.unlisted == [:])
    }

    @Test("the first plan for a stack of an earlier release lists what its file lacks, and resets none of it")
    func earlierRelease() throws {
        let there = try file("memory: 256M, cpus: 2, ports: ['1:1'], env: {A: a, B: b}, restart: never").resources
        var state = try applied(file(""))
        state.values = AppliedValues()
        let first = try StackPlan(file("env: {A: a}"), there: there, applied: state)
        #expect(first.isDone)
        #expect(
            first.steps.first?.unlisted == [
                "cpus": .number(2), "ports": try #require(there[0].fields["ports"]), "env": .map(["B": "b"]),
            ])
        state.values = first.applied { _ in true }
        let second = try StackPlan(file(""), there: there, applied: state)
        #expect(changes(second.steps.first) == ["env B=b"] && second.steps.first?.unlisted == [:])
    }

    @Test("an interrupted apply still resets the keys of both files, and starts the VM that it may have stopped")
    func interrupted() throws {
        var there = try file("env: {A: a}").resources
        there[0].run = .running
        there[0].pendingKeys = ["env"]
        var state = try applied(file("env: {A: a}"))
        state.values = try StackPlan(file("env: {A: a}, cpus: 2"), there: there, applied: state).applied { _ in false }
        let step = try StackPlan(file(""), there: file("env: {A: a}, cpus: 2").resources, applied: state).steps[0]
        #expect(changes(step) == ["cpus 1", "env none"] && step.restarts)
    }

    @Test("what is stored has no value of a variable, a command or a description")
    func confidential() throws {
        let stored = try applied(file("env: {A: hunter2}, args: [hunter2], description: hunter2")).values
        #expect(stored.resources["machines/web"]?.count == 4 && !"\(stored)".contains("hunter2"))
    }

    @Test("another reference for an image pulls it again, and replaces its VMs")
    func image() throws {
        func stack(_ tag: String) throws -> Stack {
            try StackFile.read("stack: s\nimages: {x: {pull: 'nginx:\(tag)'}}\nmachines: {web: {image: x}}", path: "s")
        }
        let there = try stack("1").resources
        #expect(try StackPlan(stack("1"), there: there, applied: applied(stack("1"))).isDone)
        let plan = try StackPlan(stack("2"), there: there, applied: applied(stack("1")), .init(replaces: true))
        #expect(plan.steps.map(\.action) == [.change, .replace])
        let unrecorded: StackPlan = try StackPlan(stack("2"), there: there, .init(replaces: true))
        #expect(unrecorded.steps.map(\.action) == [.change, .replace])
    }

    @Test("a time to live changes in place, once, and also after an interrupted apply")
    func timeToLive() throws {
        let there: [StackResource] = try file("").resources
        let new: Stack = try file("ttl: 2h")
        var state: AppliedStack = try applied(file(""))
        state.values = try StackPlan(new, there: there, applied: state).applied { _ in false }
        let again: StackPlan = try StackPlan(new, there: there, applied: state)
        #expect(again.steps.map(\.action) == [.change])
        state.values = again.applied { _ in true }
        #expect(try StackPlan(new, there: there, applied: state).isDone)
    }

    @Test("a file beside cloud-init's generated ones is a change when it is added or removed")
    func seedFiles() throws {
        let with: Stack = try file("files: ['/v:\(HostFile.seedDirectory)/vendor-data', '/a:/a']")
        let without: Stack = try file("files: ['/a:/a']")
        for (old, new) in [(with, without), (without, with)] {
            let plan: StackPlan = try StackPlan(new, there: old.resources, applied: applied(old), .init(replaces: true))
            #expect(plan.steps.map(\.action) == [.replace])
        }
    }

    @Test("a fork resets the networks and cluster ports of its original's file")
    func fork() throws {
        var state: AppliedStack = try applied(file("networks: [front], clusterPorts: ['8443:443']"))
        let names: StackNames = StackNames(of: "s", services: [], as: "pr")
        state.values = state.values.renamed(names, keepsClusterPorts: true)
        func copy(_ keys: String) throws -> Stack {
            try StackFile.read("stack: pr\nmachines:\n  pr-web: {image: x, \(keys) }", path: "s")
        }
        let there: [StackResource] = try copy("networks: ['pr-front:alias=web'], clusterPorts: ['30000:443']").resources
        let plan: StackPlan = try StackPlan(copy(""), there: there, applied: state)
        #expect(changes(plan.steps.first).sorted() == ["clusterPorts none", "networks default"])
    }

    @Test("a port or a volume is given up before another VM takes it")
    func order() throws {
        func stack(_ machines: String) throws -> Stack {
            try StackFile.read("stack: s\nvolumes: {v: {size: 1G}}\nmachines: {\(machines)}", path: "s")
        }
        let old = try stack(
            "a: {image: x, ports: ['1:1']}, b: {image: x, ports: ['2:2']}, c: {image: x, volumes: 'v:/v'}")
        let new = try stack(
            "a: {image: x, ports: ['2:2']}, b: {image: x, ports: ['1:1']}, d: {image: x, volumes: 'v:/v'}")
        let there = old.resources.map { StackResource($0.kind, $0.name, $0.fields, stack: "s") }
        let steps = try StackPlan(new, there: there, applied: applied(old), .init(prunes: true)).steps
        #expect(
            steps.map { "\($0.action) \($0.resource.name)" } == [
                "keep v", "change b", "change a", "change b", "remove c", "create d",
            ])
    }
}
