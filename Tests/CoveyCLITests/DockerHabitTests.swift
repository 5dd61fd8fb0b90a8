import ArgumentParser
import CoveyModel
import CoveyText
import Testing

@testable import CoveyCLI

@Suite(.timeLimit(.minutes(10))) struct DockerHabitTests {
    private func words(_ line: String) -> [String] { line.split(separator: " ").map { String($0) } }

    @Test(
        "words after the image go to its entrypoint, and a command after -- replaces it",
        arguments: [
            ("tool", "entry default"), ("-it tool", "entry default"), ("-dit tool", "entry default"),
            ("tool ls -l --rm -- x", "entry ls -l --rm -- x"), ("tool --flag", "entry --flag"),
            ("tool --version", "entry --version"), ("--name a tool word", "entry word"), ("--rm tool -- sh", "sh"),
            ("tool -- -v a:/b", "entry -v a:/b"), ("--entrypoint sh tool", "sh"),
            ("--entrypoint sh tool -c x", "sh -c x"),
            ("--entrypoint sh tool -- x", "sh x"), ("--entrypoint= tool ls", "ls"), ("--entrypoint= tool", "default"),
            ("-dp80:80 -eA=1 --accel TCG -v tool a", "entry a"), ("-dp 80:80 --name=tool tool help", "entry help"),
        ])
    func command(_ line: String, _ expected: String) throws {
        let run = try #require(try Invocation(words("run \(line)")).parse() as? RunCommand)
        let image = ImageConfiguration(entrypoint: ["entry"], command: ["default"])
        #expect(run.image == "tool")
        #expect(try run.process.arguments(run.command, image: image, terminal: run.tty) == words(expected))
    }

    @Test("vm create, run --pool and ssh take a command too, and a bare shell runs only with input")
    func otherVerbs() throws {
        let create = try #require(try Invocation(words("vm create x ls -l")).parse() as? VMCreateCommand)
        let pool = try #require(try Invocation(words("run --pool ci --rm ls -l")).parse() as? RunCommand)
        let ssh = try #require(try Invocation(words("ssh web ls -l")).parse() as? SSHCommand)
        for command in [create.command, pool.command, ssh.command] { #expect(command == ["ls", "-l"]) }
        let shell = ImageConfiguration(command: ["bash"])
        #expect(try create.process.arguments([], image: shell).isEmpty)
        #expect(try create.process.arguments([], image: shell, input: true) == ["bash"])
        let error = #expect(throws: CoveyError.self) { try create.process.arguments(["-c"], image: shell) }
        #expect(error?.relayExitCode == 127)
    }

    @Test(
        "a mistyped or Docker-only line gets the line that works",
        arguments: [
            ("stpo web", "stop web"), ("vm strat web", "vm start web"), ("container ls -a", "vm ls"),
            ("rmi x", "image rm x"), ("pause a", "vm pause a"), ("vm logs a", "logs a"),
            ("wait a", "vm wait --for exit a"),
            ("save -o a.tar x", "image export x a.tar"), ("load -i a.tar", "image import a.tar"),
            ("run -v d:/data x ls -v", "run --volume d:/data x ls -v"),
            ("run -itv /etc:/e:ro,z x", "run -it --share /etc:/e:ro x"),
            ("run --volume /etc:/e x", "run --share /etc:/e x"),
            ("run -v /etc/passwd:/p x", "run --share /etc/passwd:/p x"),
            ("run --mount type=volume,src=d,dst=/d,readonly x", "run --volume d:/d:ro x"),
            ("run --net=a --privileged --memroy 1G -rm x", "run --network a --memory 1G --rm x"),
            ("run x -m venv", "run x -- -m venv"), ("run -h a x", "run --hostname a x"), ("run --it x", "run -it x"),
            ("run -v /data x", "run --volume /data x"),
            ("logs --since 10 a", "logs --since 10s a"), ("inspect -f {{.Id}} a", "inspect -o json a"),
            ("--tenant t pss", "ps --tenant t"), ("exec a --usr b id", "exec --user b a id"),
            ("exec -usr b a id", "exec --user b a id"), ("run -m 1,5G x", "run -m 1.5G x"),
            ("run -p 53/udp -p80 --cpus 0.5 -l a x", "run -p 53/udp -p 80 --cpus 0.5 -l a= x"),
            ("run -p 127.0.0.1::80 -p localhost:1:2 x", "run -p 127.0.0.1::80 -p 127.0.0.1:1:2 x"),
            ("run --net=host x", "run x"),
            ("run --net bridge x", "run --network default x"), ("kill -9 a", "kill -s 9 a"),
            ("run --cap-drop ALL --memory-swap -1 --oom-kill-disable -a stdout x", "run x"),
            ("kill -HUP a", "kill -s HUP a"),
            ("run -dp localhost:80:80 x", "run -dp 127.0.0.1:80:80 x"),
        ])
    func suggestion(_ typed: String, _ meant: String) {
        #expect(throws: (any Error).self) { try Invocation(words(typed)).parse() }
        #expect(UsageAdvice(words(typed)).suggestion == words(meant))
    }

    @Test("a value may be attached to its short option in every verb")
    func attachedValues() throws {
        #expect((try Invocation(words("logs -fn5 a")).parse() as? LogsCommand)?.tail?.limit == 5)
        #expect((try Invocation(words("stop -t0 a")).parse() as? VMStopCommand)?.timeout?.duration == .zero)
        #expect((try Invocation(words("exec -uroot a id")).parse() as? ExecCommand)?.user == "root")
        #expect((try Invocation(words("ps -ojson")).parse() as? PsCommand)?.global.output == .json)
    }

    @Test("--tail takes all, and --stop-timeout takes seconds")
    func values() throws {
        #expect(try LogsCommand.parse(words("--tail all a")).tail?.limit == nil)
        #expect(LineCount(argument: "-1") == nil && LineCount(argument: "some") == nil)
        #expect(
            try RunCommand.parse(words("--stop-timeout 30 x")).machine.lifecycle.stopTimeout?.duration == .seconds(30))
    }

    @Test(
        "--since takes a time",
        arguments: [
            "2026-01-02T03:04:00Z", "2026-01-02T03:04:00.000Z", "2026-01-02t04:34+01:30", "2026-01-01 22:04:00-0500",
            "1767323040",
        ])
    func since(_ text: String) {
        #expect(SinceArgument(argument: text) == .time(Timestamp(milliseconds: 1_767_323_040_000)))
        #expect(SinceArgument(argument: "2026-01-02") == SinceArgument(argument: "2026-01-02T00:00:00"))
        #expect(SinceArgument(argument: "2026-01-02") != nil && SinceArgument(argument: text + "x") == nil)
    }

    @Test("a share with one of Docker's mount options gets the form that works")
    func shareOption() throws {
        let share = try #require(SharedFolder("/etc:/e:ro,z"))
        let error = #expect(throws: CoveyError.self) { try SharePlace(named: share) }
        #expect(error?.remedy == "write --share /etc:/e:ro")
    }

    @Test("an option meant for the guest gets a line that works without an entrypoint")
    func guestOption() throws {
        let hints = UsageAdvice(words("run --rm python:3 -m venv /v")).hints
        let line = "run --rm python:3 python -m venv /v"
        #expect(hints.contains("if it is meant for the command: covey run --rm python:3 -- -m venv /v"))
        #expect(hints.last?.hasSuffix("covey \(line)") == true)
        let run = try #require(try Invocation(words(line)).parse() as? RunCommand)
        let image = ImageConfiguration(command: ["python3"])
        #expect(try run.process.arguments(run.command, image: image) == words("python -m venv /v"))
    }

    @Test(
        "what has no equivalent gets advice and no line",
        arguments: ["buildx .", "run --gpus all x", "vm prune --filter a", "logs --until 1m a", "ps -l"])
    func advice(_ typed: String) {
        let advice = UsageAdvice(words(typed))
        #expect(advice.suggestion == nil && advice.hints.count == 1 && advice.problem != nil)
    }

    @Test("env files are read literally, in UTF-8 or UTF-16, and errors do not show values")
    func environment() throws {
        let text = "\u{FEFF}A=1\r\n# note\r\n\r\n  B=\"x=y\" #z\r\nHOME\r\nC="
        let wide = text.utf16.flatMap { [UInt8(truncatingIfNeeded: $0), UInt8($0 >> 8)] }
        for bytes in [Array(text.utf8), wide] {
            let entries = try EnvironmentEntry.parse(TextFile(bytes: bytes, path: "e"), path: "e")
            #expect(entries.map(\.name) == ["A", "B", "HOME", "C"])
            #expect(entries.map(\.value) == ["1", "\"x=y\" #z", nil, ""])
        }
        for line in ["export A=secret", "A = secret", "=secret", "A\u{A0}=secret", "A: secret", "A=secret\0"] {
            let error = try #require(throws: CoveyError.self) {
                try EnvironmentEntry.parse(TextFile(bytes: Array("\n\(line)".utf8), path: "e"), path: "e")
            }
            #expect(error.message.hasPrefix("e:2: ") && !error.message.contains("secret"))
        }
        let options = try EnvironmentOptions.parse(words("-e SET -e UNSET -e A=1 -e A=2"))
        #expect(try options.variables(inheriting: ["SET": ""]) == ["SET": "", "A": "2"])
    }

    @Test("e2b env raises the connection limits of both SDKs")
    func sdkLimits() {
        let variables = E2BCommand.variables(url: "http://127.0.0.1:1", key: "k")
        #expect(variables["E2B_MAX_CONNECTIONS"] == "65536" && variables["E2B_ENVD_RPC_CONNECTIONS"] == "65536")
    }

    @Test("run notices that a restart policy keeps its VM running")
    func restartNote() {
        var machine = VirtualMachine(
            metadata: Metadata(
                id: MachineID(high: 1, low: 1), name: "a", tenant: "t", createdAt: Timestamp(milliseconds: 0)),
            spec: MachineSpec(image: "x"), status: MachineStatus())
        machine.spec.wanted = .running
        machine.status.phase = .stopped
        machine.status.observedStart = machine.spec.startRequest
        machine.status.lastEnd = .programExited
        #expect(!MachineRun.restarts(machine))
        machine.spec.restart = .always
        #expect(MachineRun.restarts(machine))
    }

    @Test("without a terminal, no prune deletes anything unless it is forced")
    func pruneWithoutTerminal() async throws {
        let commands = [
            { try VMPruneCommand.parse($0).options },
            { (words: [String]) in try ImagePruneCommand.parse(words).options },
        ]
        for parse in commands {
            let refusal = await #expect(throws: CoveyError.self) {
                try await parse([]).confirm(hasTerminal: false) { nil }
            }
            #expect(refusal?.code == .invalid && refusal?.remedy?.contains("-f") == true)
            for flag in ["-f", "--dry-run"] { try await parse([flag]).confirm(hasTerminal: false) { "all" } }
        }
    }

    @Test("prune keeps every stopped VM that is still needed")
    func prune() {
        func isUnused(_ change: (inout VirtualMachine) -> Void) -> Bool {
            var machine = VirtualMachine(
                metadata: Metadata(
                    id: MachineID(high: 1, low: 1), name: "a", tenant: "t", createdAt: Timestamp(milliseconds: 0)),
                spec: MachineSpec(image: "x"), status: MachineStatus())
            machine.spec.wanted = .running
            machine.status.phase = .stopped
            machine.status.observedStart = machine.spec.startRequest
            machine.status.lastEnd = .programExited
            change(&machine)
            return VMPruneCommand.isUnused(machine)
        }
        let needed = [
            isUnused { $0.status.phase = .running }, isUnused { $0.spec.protected = true },
            isUnused { $0.spec.restart = .always }, isUnused { $0.spec.startRequest += 1 },
            isUnused { $0.spec.startAtBoot = true }, isUnused { $0.metadata.labels[WorkspaceNames.Label.name] = "w" },
            isUnused { $0.metadata.labels["covey.stack"] = "shop" },
        ]
        let unused = [isUnused { _ in }, isUnused { $0.status.phase = .failed }]
        #expect(!needed.contains(true) && unused == [true, true])
    }
}
