import ArgumentParser
import CoveyModel
import Testing

@testable import CoveyCLI

@Suite(.timeLimit(.minutes(10))) struct WorkspaceSourceTests {
    private func parsed(_ line: String) throws -> (source: WorkspaceSource, request: MachineRequest) {
        let command = try WorkspaceOpenCommand.parse(line.split(separator: " ").map { String($0) })
        return (command.source, try command.machine.request(image: "", program: nil))
    }

    private func claimed(_ line: String) throws -> MachineSpec {
        var runtime = RuntimeOptions()
        runtime.secrets = [try #require(SecretUse("OLD=seed")), try #require(SecretUse("KEY=seed"))]
        runtime.headers = [HeaderRule(host: try HostPattern(checking: "api.example"), name: "X-Key", value: "v")]
        var spec = MachineSpec(image: "x")
        spec.runtime = runtime
        spec.egress = .open
        let (source, request) = try parsed(line)
        try source.check(request)
        let claim = WorkspaceSource.claim(request, over: spec)
        claim.apply(to: &spec)
        return spec
    }

    @Test("a workspace from a snapshot is isolated, and has only the secrets and the egress that it states")
    func stated() throws {
        let spec = try claimed("--snapshot s --secret KEY=own --egress example.com:443")
        #expect(spec.runtime?.isolated == true && spec.headerRules.isEmpty)
        #expect(spec.secrets.map { "\($0.target)=\($0.secret)" } == ["KEY=own"])
        #expect(spec.egress == EgressPolicy(argument: "example.com:443"))
    }

    @Test("without those options it has no secret, and never the snapshot's egress")
    func unstated() throws {
        let spec = try claimed("--pool p")
        #expect(spec.runtime?.isolated == true && spec.secrets.isEmpty && spec.egress == .closed)
    }

    @Test("an option that the snapshot fixes is refused", arguments: ["--memory 1G", "--network a", "--read-only"])
    func fixed(_ option: String) throws {
        let flag = option.prefix { $0 != " " }
        for start in ["--snapshot s", "--pool p"] {
            let (source, request) = try parsed("\(start) \(option)")
            let error = #expect(throws: CoveyError.self) { try source.check(request) }
            #expect(
                error?.message.split(separator: ":").contains { $0.contains("not by") && $0.contains(flag) } == true)
        }
    }

    @Test("a workspace has one source", arguments: ["--image a --pool b", "--snapshot a --pool b"])
    func oneSource(_ line: String) { #expect(throws: (any Error).self) { try parsed(line) } }
}
