import ArgumentParser
import Synchronization
import Testing

@testable import CoveyCLI

@Suite(.timeLimit(.minutes(10))) struct MisplacedOptionTests {
    private func words(_ line: String) -> [String] { line.split(separator: " ").map { String($0) } }

    @Test(
        "Covey's options before the command's first word are refused, with both spellings",
        arguments: [
            ("run tool -e A=1 -p 5433", "run -e A=1 -p 5433 tool", "run tool -- -e A=1 -p 5433"),
            ("run --rm tool -it sh -l", "run --rm -it tool sh -l", "run --rm tool -- -it sh -l"),
            ("run tool --name=a --flag", "run --name a tool --flag", "run tool -- --name=a --flag"),
            ("run tool --rm -- sh", "run --rm tool -- sh", "run tool -- --rm -- sh"),
            ("run tool -v d:/data", "run --volume d:/data tool", "run tool -- -v d:/data"),
            ("vm create tool -o json", "vm create -o json tool", "vm create tool -- -o json"),
            ("task run tool -d x", "task run -d tool x", "task run tool -- -d x"),
            (
                "service create --name a tool -q", "service create --name a -q tool",
                "service create --name a tool -- -q"
            ),
            ("exec web -it sh", "exec -it web sh", "exec web -- sh -it"),
            ("exec web -u www -- id -g", "exec -u www web -- id -g", "exec web -- id -u www -g"),
        ])
    func refused(_ typed: String, _ forCovey: String, _ forCommand: String) async throws {
        let said = Mutex("")
        let code = await CommandLineProgram.run(arguments: words(typed)) { _, text in said.withLock { $0 += text } }
        let lines = said.withLock { $0 }.split(separator: "\n").map { String($0) }
        #expect(code == 2 && lines.first?.contains("is an option of covey") == true, "\(lines)")
        #expect(lines.contains("hint: if it is meant for covey: covey \(forCovey)"), "\(lines)")
        #expect(lines.contains("hint: if it is meant for the command: covey \(forCommand)"), "\(lines)")
        for line in [forCovey, forCommand] { _ = try Invocation(words(line)).parse() }
    }

    @Test(
        "options are read where they cannot be a command's",
        arguments: [
            "run --pool ci --rm ls -l", "task run --snapshot s -d true", "exec ls web -o json",
            "exec kill web/x -s KILL", "ssh web -N -L 1:a:2", "service update web --replicas 2",
        ])
    func accepted(_ line: String) throws { _ = try Invocation(words(line)).parse() }
}
