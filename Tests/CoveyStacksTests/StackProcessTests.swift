import CoveyModel
import CoveyStacks
import Testing

@Suite(.timeLimit(.minutes(10))) struct StackProcessTests {
    private func existing() throws -> StackResource {
        var runtime = RuntimeOptions()
        (runtime.user, runtime.workingDirectory, runtime.hostname, runtime.stopSignal) = ("70", "/srv", "h", "SIGINT")
        runtime.tmpfs = [try TmpfsMount(text: "/b"), try TmpfsMount(text: "/a:size=1m")]
        runtime.ulimits = [try ResourceLimit(text: "nofile=1:2"), try ResourceLimit(text: "core=0")]
        runtime.sysctls = ["vm.swappiness": "1"]
        runtime.noInit = true
        var spec = MachineSpec(image: "x")
        spec.runtime = runtime
        spec.program = Program(arguments: ["entry", "a", "b"])
        let machine = VirtualMachine(
            metadata: Metadata(
                id: MachineID(high: 1, low: 1), name: "db", tenant: "t", createdAt: Timestamp(milliseconds: 0)),
            spec: spec, status: MachineStatus())
        return StackResource(machine, entrypoint: ["entry"])
    }

    @Test(
        "a process key keeps the VM if it matches, and replaces it if not",
        arguments: [
            ("args: a b", "args: b"), ("entrypoint: entry, args: [a, b]", "entrypoint: '', args: [a, b]"),
            ("user: 70", "user: 0"), ("workdir: /srv", "workdir: /"), ("hostname: h", "hostname: i"),
            ("tmpfs: ['/a:size=1m', /b]", "tmpfs: /c"), ("stopSignal: int", "stopSignal: 15"),
            ("ulimits: {core: 0, nofile: {soft: 1, hard: 2}}", "ulimits: [core=1]"),
            ("sysctls: [vm.swappiness=1]", "sysctls: {}"), ("noInit: true", "noInit: false"),
        ])
    func plan(_ same: String, _ other: String) throws {
        let actions = try [same, other].map { keys in
            let stack = try StackFile.read("stack: a\nmachines:\n  db: {image: x, \(keys)}", path: "s")
            return try StackPlan(stack, there: [existing()], .init(replaces: true)).steps.first?.action
        }
        #expect(actions == [.keep, .replace])
    }

    @Test("an export has every process key")
    func export() throws {
        let machine = try existing()
        let read = try StackFile.read(try Stack.exported("a", [machine]).stack.text(), path: "s")
        for key in ["command", "user", "workdir", "hostname", "tmpfs", "ulimits", "sysctls", "stopSignal", "noInit"] {
            #expect(machine.fields[key] != nil && read.resources.first?.fields[key] == machine.fields[key], "\(key)")
        }
    }
}
