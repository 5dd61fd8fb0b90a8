import CoveyHTTP
import CoveyModel
import Testing

@testable import CoveyE2B

@Suite(.timeLimit(.minutes(5)))
struct TemplateTests {
    private static let hash = String(repeating: "a", count: 64)

    private func lines(_ step: [String]) throws -> [String] {
        let steps = [JSONValue.fields(["type": step[0], "args": Array(step.dropFirst()), "filesHash": Self.hash])]
        let file = try TemplateDockerfile(
            from: "base", inheritedUser: "app", Fields(.fields(["steps": steps])), TemplateSettings())
        return file.lines.dropFirst(2).dropLast(4).map {
            $0.replacing(Self.hash, with: "H").replacing(#"\/"#, with: "/")
        }
    }

    @Test(
        "a step's text stays within its instruction",
        arguments: [
            (
                ["RUN", "a\nFROM b", "root"],
                ["USER root", "ARG USER=root LOGNAME=root", #"RUN ["/bin/bash","-l","-c","a\nFROM b"]"#, "USER app"]
            ),
            (["ENV", "A", "\"$B\\$C\n\\"], ["ARG covey_newline", #"ENV A="\"$B\$C${covey_newline}\\""#]),
            (["COPY", "src/**/*.py", "$d", "", "0755"], [#"COPY --chown=app --chmod=755 ["H/src","\\$d"]"#]),
            (["WORKDIR", #"/a b\"#], [#"WORKDIR "/a b\\""#]),
        ])
    func translated(step: [String], expected: [String]) throws { #expect(try lines(step) == expected) }

    @Test(
        "a step that cannot be written is refused by its number",
        arguments: [
            ["WORKDIR", "a\r\nRUN b"], ["USER", "a b"], ["RUN"], ["RUN", "a", "--x"], ["ENV", "A"],
            ["ENV", "A=B", "c"],
            ["COPY", "a", "b", "", "9"], ["COPY", "a", "b", "x --from=y"], ["ADD", "a", "b"],
        ])
    func refused(step: [String]) {
        let error = #expect(throws: CoveyError.self) { try lines(step) }
        #expect(error?.oneLine.contains("step 1") == true)
    }

    @Test("a name can begin with its own tenant, and with no other")
    func team() throws {
        #expect(try TemplateName("Acme/Web:v1", in: "acme").description == "web:v1")
        #expect(TemplateName.local("acme-2/web", in: "acme") == "acme-2/web")
        #expect(throws: CoveyError.self) { try TemplateName("other/web", in: "acme") }
    }

    @Test("only a quota's refusal gets the words that clients wait on")
    func limit() {
        let full = CoveyError(.exhausted, "no room")
        let quota = full.about(ResourceReference("tenant", "acme")).asSandboxLimit
        #expect(quota.oneLine.contains("maximum number of concurrent") && quota.oneLine.contains("no room"))
        #expect(quota.code == .exhausted && full.asSandboxLimit == full)
    }

    @Test("a full log keeps its entries and its last lines")
    func log() {
        let log = BuildLog()
        for _ in 0..<600 { log.note(String(repeating: "x", count: 3000)) }
        log.note("\u{1b}last")
        #expect(log.entries(from: 512).map { $0["message"]?.text?.prefix(15) } == ["The log is full"])
        #expect(log.tail.hasSuffix("x\nlast"))
    }

    @Test("a tenant's unfinished builds are limited, and hidden from other tenants")
    func limits() async throws {
        let builds = TemplateBuilds()
        let all = (0...64).map { _ in TemplateBuilds.Build(names: [], settings: TemplateSettings()) }
        for build in all.dropLast() { try await builds.add(build, in: "a") }
        await #expect(throws: CoveyError.self) { try await builds.add(all[64], in: "a") }
        try await builds.add(all[64], in: "b")
        #expect(await builds.find(all[0].id, in: "b") == nil)
        await builds.refuse(all[5].id, in: "a", because: CancellationError())
        try await builds.add(all[64], in: "a")
        #expect(await builds.find(all[0].id, in: "a")?.phase == .waiting)
    }
}
