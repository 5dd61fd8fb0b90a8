import ArgumentParser
import CoveyModel
import Testing

@testable import CoveyCLI

@Suite(.timeLimit(.minutes(10))) struct PlainLineTests {
    static let plain: [[String]] = [
        ["exec", "web", "--", "true"], ["exec", "-it", "web", "--", "sh"],
        ["exec", "-ti", "web", "--", "sh", "-c", "-x"],
        ["exec", "-d", "web", "--", "sleep", "1"], ["exec", "--interactive", "--tty", "web", "--", "sh"],
        ["exec", "--detach", "web", "--", "a", "--", "b"], ["exec", "-i", "-t", "web", "--", "", "--help"],
        ["exec", "-u", "www:www", "-w", "/srv", "-e", "A=b", "--env", "C=d=e", "web", "--", "env"],
        ["exec", "--user", "0", "--workdir", "x y", "--env", "A=", "web", "--", "env"],
        ["exec", "--host", "unix:/s", "--tenant", "t", "web", "--", "true"], ["exec", "kill", "--", "x"],
        ["exec", "web", "ls", "-t", "--help"], ["exec", "a", "b", "--", "true"],
        ["exec", "-dt", "-e", "x", "web", "y"], ["exec", "-ii", "web", "--", "y"],
        ["exec", "-i", "-i", "web", "--", "y"], ["exec", "-u", "a", "-u", "b", "web", "--", "y"],
    ]

    static let other: [[String]] = [
        ["exec"], ["exec", "web"], ["exec", "web", "--"], ["exec", "--", "true"],
        ["exec", "ls", "web"], ["exec", "kill", "web/x"],
        ["exec", "-x", "web", "--", "y"], ["exec", "web", "-ti", "--", "sh"], ["exec", "web", "-u", "a", "id"],
        ["exec", "-h", "web", "--", "y"], ["exec", "--help", "--", "y"],
        ["exec", "--user=x", "web", "--", "y"], ["exec", "-u", "--", "y"],
        ["exec", "-u", "-x", "web", "--", "y"], ["exec", "--pool", "ci", "y"],
        ["exec", "-e", "=x", "web", "--", "y"],
        ["exec", "-o", "json", "web", "--", "y"], ["exec", "-q", "web", "--", "y"], ["exec", "-v", "web", "--", "y"],
        ["exec", "--signal", "1", "web", "--", "y"], ["exec", "--detach-keys", "a", "web", "--", "y"],
        ["exec", "", "--", "y"], ["exec", "-", "--", "y"], ["run", "web", "--", "y"], [], ["--help"],
    ]

    @Test("a plain line means what the parser reads in it", arguments: plain)
    func same(_ line: [String]) throws {
        let quick = try #require(MachineExec.plain(line))
        let parsed = try #require(try Invocation(line).parse() as? ExecCommand).resolved()
        #expect(quick.vm == parsed.vm && quick.program == parsed.program)
        #expect(quick.detach == parsed.detach && quick.detachKeys == parsed.detachKeys)
        expectEqual(quick.global, parsed.global)
    }

    private func expectEqual(_ ours: GlobalOptions, _ theirs: GlobalOptions) {
        #expect(ours.host == theirs.host && ours.tenant == theirs.tenant && ours.output == theirs.output)
        #expect(ours.quiet == theirs.quiet && ours.verbose == theirs.verbose && ours.noColor == theirs.noColor)
    }

    @Test(
        "a plain fork or restore has every value that the parser gives it",
        arguments: ["fork a", "fork a --count 2 --name b --tenant t", "snapshot restore s --as b"])
    func sameCopy(_ line: String) throws {
        let words = line.split(separator: " ").map(String.init)
        let quick = ForkCommand.plain(words).map { "\($0)" } ?? SnapshotRestoreCommand.plain(words).map { "\($0)" }
        let parsed = try Invocation(words).parse()
        #expect(quick == "\(parsed)")
    }

    @Test(
        "every other fork or restore is left to the parser",
        arguments: ["fork", "fork a b", "fork a --count 0", "fork a --node n", "snapshot restore s --as b --cold"])
    func otherCopy(_ line: String) {
        let words = line.split(separator: " ").map(String.init)
        #expect(ForkCommand.plain(words) == nil && SnapshotRestoreCommand.plain(words) == nil)
    }

    @Test("every other line is left to the parser", arguments: other)
    func left(_ line: [String]) { #expect(MachineExec.plain(line) == nil) }

    @Test(
        "a plain run means what the parser reads in it",
        arguments: [
            "x", "x --", "--rm x echo hi", "--rm x -- echo hi", "x ls --rm -l", "-dit x sh -- -c", "x -- --help",
            "--detach --interactive --tty --cold --name a --name b x", "--pool ci", "--rm --pool ci ls -l",
            "-d --pool ci --name job -- true", "--cpus 2 -m 1g --driver auto x", "--memory 512M --wait ready -d x",
            "--ttl 1h --egress example.com:443,10.0.0.0/8 x", "--ttl 1h --ttl none x", "--host unix:/s --tenant t x",
            "-p 8080:80 --publish 53:53/udp x", "-l a=1 --label b= -l a=2 x", "-e A=1 --env A=b=c -e PATH -e UNSET_ x",
        ])
    func sameRun(_ line: String) throws {
        let words = ["run"] + line.split(separator: " ").map(String.init)
        let quick = try #require(MachineRun.plain(words))
        let parsed = try #require(try Invocation(words).parse() as? RunCommand).resolved()
        #expect(quick.request == parsed.request)
        #expect(quick.process.entrypoint == nil && quick.process.keepEntrypoint == parsed.process.keepEntrypoint)
        expectEqual(quick.global, parsed.global)
        for (ours, theirs) in zip(Mirror(reflecting: quick).children, Mirror(reflecting: parsed).children)
        where !["request", "process", "global"].contains(ours.label) {
            #expect("\(ours.value)" == "\(theirs.value)", "\(ours.label ?? "")")
        }
    }

    @Test(
        "every other run is left to the parser",
        arguments: [
            "", "--rm", "-- true", "x --pool ci", "--help", "x --help", "-h a x", "-v /a:/b x", "-q x", "--name=a x",
            "--cpus many x", "-m lots x", "--wait never x", "-p 80: x", "-l a x", "-e =a x", "--ttl soon x",
            "-dp 80:80 x", "x --rm ls", "x -e A=1", "x -d -- true", "x --tenant t",
            "--egress a_b: x", "--network none x", "-d --count 2 x", "--entrypoint sh x", "x -c true", "--name", "- x",
        ])
    func otherRun(_ line: String) {
        #expect(MachineRun.plain(["run"] + line.split(separator: " ").map(String.init)) == nil)
    }
}
