import ArgumentParser
import CoveyModel
import CoveyStacks
import CoveySystem
import Testing

@testable import CoveyCLI

@Suite(.timeLimit(.minutes(10))) struct MachineFieldTests {
    /// The keys that have an option, except those that need local files or an image.
    private static let plainKeys = MachineField.all.filter { $0.flag != nil }.map(\.key.name).filter {
        !["files", "userData", "envFile", "sshKeys", "entrypoint"].contains($0)
    }

    private func stack(_ keys: String) throws -> Stack {
        try StackFile.read("stack: s\nmachines:\n  web: {image: x, \(keys)}", path: "s.yaml")
    }

    private func request(_ stack: Stack) throws -> MachineRequest {
        try #require(stack.resources.first).machineRequest(stack: stack.name)
    }

    /// The VM that the daemon would store for an image with a health check.
    private func created(_ request: MachineRequest) throws -> StackResource {
        let now = Timestamp(milliseconds: 1000)
        var spec = MachineSpec(request, cpus: 1, memory: .mebibytes(256), accel: .auto)
        spec.expiresAt = request.ttl.map { now.advanced(by: $0) }
        if let change = request.imageHealth { spec.health = try change.applied(to: HealthCheck(Probe(.tcp(port: 1)))) }
        let metadata = Metadata<VirtualMachine>(
            id: MachineID(high: 1, low: 1), name: "web", tenant: "t", labels: request.labels, createdAt: now)
        return StackResource(VirtualMachine(metadata: metadata, spec: spec, status: MachineStatus()))
    }

    @Test("every option of vm create has a stack key, or is about the call")
    func coverage() throws {
        let aboutTheCall = ["--wait", "--timeout", "--detach", "--dry-run", "--keep-entrypoint", "--help", "--version"]
        // The name is the VM's key under `machines`, --init is `noInit: false`, and --ha is `onPartition: stop`.
        // --publish-all becomes `ports`.
        let implied = ["--name", "--init", "--ha", "--publish-all"]
        let options = Set(try OptionTable(VMCreateCommand.self).takesValue.keys.filter { $0.hasPrefix("--") })
            .subtracting(aboutTheCall + implied).subtracting(OptionTable.global.takesValue.keys)
        let keyed = Set(MachineField.all.compactMap(\.flag).map { "--\($0)" })
        #expect(options.symmetricDifference(keyed) == [])
    }

    @Test("a key creates and updates as its option does, and a second apply changes nothing", arguments: plainKeys)
    func equivalence(_ name: String) throws {
        let field = try #require(MachineField.all.first { $0.key.name == name })
        let example = field.key.example
        var words = ["--" + (field.flag ?? "")]
        var value = "\"\(example)\""
        switch field.key.form {
        case .flag: break
        case .text, .number, .list, .set: words.append(example)
        case .map:
            words.append(example.replacing(": ", with: "="))
            value = "{\(example)}"
        }
        let declared = try stack("\(name): \(value)")
        let (request, plain) = (try request(declared), try request(stack("")))
        let options = try MachineOptions.parse(words + ["--name", "web", "--label", "covey.stack=s"])
        #expect(try options.request(image: "x", program: nil) == request)
        #expect(request != plain)

        let existing = [try created(request)]
        #expect(try StackPlan(declared, there: existing).isDone)
        let exported = try StackFile.read(Stack.exported("s", existing).stack.text(), path: "export")
        #expect(try StackPlan(exported, there: existing).isDone)

        // An action means something only beside a health check.
        let before = name == "healthAction" ? try self.request(stack("health: 'tcp:1'")) : plain
        let step = try StackPlan(declared, there: [created(before)], .init(replaces: true)).steps[0]
        let expected: StackStep.Action =
            ["noStart", "cold"].contains(name) ? .keep : field.key.isFixed ? .replace : .change
        #expect(step.action == expected)
        if name == "protected" {
            #expect(step.machineChange.protected == true)
        } else if !field.key.isFixed {
            #expect(try MachineChangeOptions.parse(words).change() == step.machineChange)
        }
    }

    @Test("none removes a health check, an idle timeout and limits")
    func removal() throws {
        let declared = try stack("health: none, idleStop: none, diskLimit: none, networkLimit: none, ttl: none")
        #expect(try StackPlan(declared, there: [created(request(declared))]).isDone)
        let existing = try created(request(stack("health: 'tcp:1', idleStop: 1h, diskLimit: 1M, networkLimit: 1M")))
        let words = ["--health", "--idle-stop", "--disk-limit", "--network-limit"].flatMap { [$0, "none"] }
        let step = try StackPlan(declared, there: [existing]).steps[0]
        #expect(try MachineChangeOptions.parse(words).change() == step.machineChange)
    }

    @Test("local files are read relative to the stack file, and plans hide the values of env files")
    func localFiles() async throws {
        let directory = "/tmp/cvy-stack-\(UInt64.random(in: .min ... .max))"
        try makeFolder(directory)
        defer { #expect(throws: Never.self) { try removeTree(directory) } }
        for (name, text) in ["e": "A=secret\nB=1\n", "k": "ssh-ed25519 AAAA\n", "f": "x", "u": "#cloud-config\n"] {
            try writeFileAtomically("\(directory)/\(name)", Array(text.utf8))
        }
        let inputs = StackInputs(file: "\(directory)/s.yaml")
        let declared = try inputs.resolve(
            stack("envFile: e, env: {B: 2}, sshKeys: [k, ssh-rsa BBBB], files: ['f:/etc/f:640'], userData: u"))
        var full = try request(declared)
        full.files = declared.resources[0].contents
        #expect(full.environment == ["A": "secret", "B": "2"])
        #expect(full.sshKeys == ["ssh-ed25519 AAAA", "ssh-rsa BBBB"])
        #expect(full.files.first == MachineFile(path: "/etc/f", mode: 0o640, content: Array("x".utf8)))
        var state = AppliedStack()
        state.files["machines/web"] = declared.resources[0].fileStamps
        #expect(try StackPlan(declared, there: [created(full)], applied: state).isDone)
        try writeFileAtomically("\(directory)/u", Array("#cloud-config\n# edited\n".utf8))
        let edited = try inputs.resolve(stack("userData: u"))
        let step = try StackPlan(edited, there: [created(full)], applied: state, .init(replaces: true)).steps[0]
        #expect(PlannedStep(step).fields.map(\.to) == ["\(directory)/u (edited)"])

        let plan = try StackPlan(declared, there: [created(request(stack("")))], .init(replaces: true))
        let fields = PlannedStep(plan.steps[0]).fields
        #expect(fields.map(\.name) == ["files", "userData", "sshKeys", "env"])
        #expect(fields.last?.to == "A, B")
        let missing = #expect(throws: CoveyError.self) { try inputs.resolve(stack("envFile: missing")) }
        #expect(missing?.code == .notFound)
    }

    @Test("the stack reference lists exactly the keys of each kind", arguments: StackKind.allCases)
    func reference(_ kind: StackKind) throws {
        let lines = try readText("docs/reference/stack.md").split(separator: "\n")
        let section = lines.drop { $0 != "## \(kind.rawValue)" }.dropFirst().prefix { !$0.hasPrefix("## ") }
        let keys = section.filter { $0.hasPrefix("| `") }.map { String($0.dropFirst(3).prefix { $0 != "`" }) }
        let inherited = kind == .services ? StackKind.machines.fields.map(\.name) : []
        #expect(keys + inherited == kind.fields.map(\.name))
    }
}
