import ArgumentParser
import Testing

@testable import CoveyCLI

@Suite(.timeLimit(.minutes(10))) struct PlainExecTests {
    static let plain: [[String]] = [
        ["exec", "web", "--", "true"], ["exec", "-it", "web", "--", "sh"],
        ["exec", "web", "-ti", "--", "sh", "-c", "-x"],
        ["exec", "-d", "web", "--", "sleep", "1"], ["exec", "--interactive", "--tty", "web", "--", "sh"],
        ["exec", "--detach", "web", "--", "a", "--", "b"], ["exec", "-i", "-t", "web", "--", "", "--help"],
        ["exec", "-u", "www:www", "-w", "/srv", "-e", "A=b", "--env", "C=d=e", "web", "--", "env"],
        ["exec", "--user", "0", "--workdir", "x y", "web", "--env", "A=", "--", "env"],
        ["exec", "--host", "unix:/s", "--tenant", "t", "web", "--", "true"], ["exec", "kill", "--", "x"],
        ["exec", "web", "ls", "-t", "--help"], ["exec", "a", "b", "--", "true"],
        ["exec", "-dt", "-e", "x", "web", "y"],
    ]

    static let other: [[String]] = [
        ["exec"], ["exec", "web"], ["exec", "web", "--"], ["exec", "--", "true"],
        ["exec", "ls", "web"], ["exec", "kill", "web/x"],
        ["exec", "-x", "web", "--", "y"],
        ["exec", "-h", "web", "--", "y"], ["exec", "--help", "--", "y"], ["exec", "-ii", "web", "--", "y"],
        ["exec", "-i", "-i", "web", "--", "y"], ["exec", "--user=x", "web", "--", "y"], ["exec", "-u", "--", "y"],
        ["exec", "-u", "-x", "web", "--", "y"], ["exec", "-u", "a", "-u", "b", "web", "--", "y"],
        ["exec", "-e", "=x", "web", "--", "y"],
        ["exec", "-o", "json", "web", "--", "y"], ["exec", "-q", "web", "--", "y"], ["exec", "-v", "web", "--", "y"],
        ["exec", "--signal", "1", "web", "--", "y"], ["exec", "--detach-keys", "a", "web", "--", "y"],
        ["exec", "", "--", "y"], ["exec", "-", "--", "y"], ["run", "web", "--", "y"], [], ["--help"],
    ]

    @Test("a plain line means what the parser reads in it", arguments: plain)
    func same(_ line: [String]) throws {
        let quick = try #require(ExecCommand.plain(line))
        let parsed = try #require(try Invocation(line).parse() as? ExecCommand)
        #expect(quick.vm == parsed.vm && quick.listed == parsed.listed && quick.command == parsed.command)
        #expect(
            quick.interactive == parsed.interactive && quick.tty == parsed.tty && quick.detach == parsed.detach)
        #expect(quick.user == parsed.user && quick.workdir == parsed.workdir)
        #expect(quick.environment.env == parsed.environment.env && quick.environment.envFile.isEmpty)
        #expect(quick.detachKeys == parsed.detachKeys && quick.signal?.number == parsed.signal?.number)
        let (ours, theirs) = (quick.global, parsed.global)
        #expect(ours.host == theirs.host && ours.tenant == theirs.tenant && ours.output == theirs.output)
        #expect(ours.quiet == theirs.quiet && ours.verbose == theirs.verbose && ours.noColor == theirs.noColor)
    }

    @Test("every other line is left to the parser", arguments: other)
    func left(_ line: [String]) { #expect(ExecCommand.plain(line) == nil) }
}
