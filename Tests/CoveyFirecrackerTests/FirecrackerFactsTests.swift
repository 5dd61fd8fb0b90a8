import CoveyModel
import CoveySystem
import CoveyVMM
import Testing

@testable import CoveyFirecracker

@Suite("Whether Firecracker can be used", .timeLimit(.minutes(10)))
struct FirecrackerFactsTests {
    private let good = FirecrackerFacts(
        machine: "x86_64", hasVirtualisationFlag: true, kvm: .usable(group: nil), program: .answers(version: "1.16.2"))

    @Test("with KVM and a version that is new enough it can, on KVM alone")
    func usable() throws {
        for version in ["1.12.0", "1.15.1", "1.16.1", "1.16.2", "1.16.10", "1.17.0", "2.0.0"] {
            var facts = good
            facts.program = .answers(version: version)
            #expect(facts.driverFacts.available)
            #expect(facts.driverFacts.accelerators == [.kvm])
            #expect(facts.driverFacts.forks == false)
            #expect(try facts.accelerator(wanted: .auto) == .kvm)
            #expect(throws: CoveyError.self) { try facts.accelerator(wanted: .tcg) }
        }
    }

    @Test(
        "the doctor warns of the releases that restore guests wrongly",
        arguments: [
            ("1.12.1", "6.1.0-56-amd64", false, true), ("1.15.1", "6.18.2\n", true, true),
            ("1.15.1", "7.0", true, true),
            ("1.16.2", "6.18.2", false, true), ("1.17.0", "6.9.1", false, true), ("1.18.0", "7.0", false, true),
            ("1.19.0", "7.0", false, false),
        ])
    func restoreFaults(version: String, kernel: String, crashes: Bool, skewsClock: Bool) {
        var facts = good
        facts.program = .answers(version: version)
        facts.kernelRelease = kernel
        let finding = Finding(facts.driverFacts)
        #expect(facts.driverFacts.available && finding.state == (crashes || skewsClock ? .warning : .pass))
        #expect(finding.message.contains("can crash") == crashes)
        #expect(finding.message.contains("can run backwards") == skewsClock)
    }

    @Test("what is missing is said, with what to do")
    func missing() {
        func expect(_ said: String, _ change: (inout FirecrackerFacts) -> Void) {
            var facts = good
            change(&facts)
            let found = facts.driverFacts
            #expect(!found.available && found.accelerators.isEmpty)
            #expect(found.reason?.contains(said) == true, "\(found)")
            let error = #expect(throws: CoveyError.self) { try facts.accelerator(wanted: .auto) }
            #expect(error?.code == .unsupported)
            #expect(error?.message.contains(said) == true)
            #expect(error?.remedy?.contains("--driver qemu") == true)
        }
        expect("not installed") { $0.program = .missing }
        expect("does not respond: it fell") { $0.program = .broken("it fell") }
        expect("1.11.0 is too old") { $0.program = .answers(version: "1.11.0") }
        expect("1.16.0 cannot open") { $0.program = .answers(version: "1.16.0") }
        expect("1.9.0 is too old") { $0.program = .answers(version: "1.9.0") }
        expect("/dev/kvm does not exist") { $0.kvm = .absent }
        expect("no permission to open") { $0.kvm = .forbidden }
        expect("cannot create a VM: busy") { $0.kvm = .failing("busy") }
        expect("only root") { $0.kvm = .rootOnly }
        expect("neither vmx nor svm") { $0.hasVirtualisationFlag = false }
        expect("this host is aarch64") { $0.machine = "aarch64" }
    }

    @Test("a version is read from what the program prints")
    func versions() {
        #expect(FirecrackerFactsReader.program("Firecracker v1.16.2\n\n") == .answers(version: "1.16.2"))
        #expect(FirecrackerVersion("1.17.0-dev")?.numbers == [1, 17, 0])
        for text in ["", "Firecracker", "v1.16", "segmentation fault"] { #expect(FirecrackerVersion(text) == nil) }
        guard case .broken(let why) = FirecrackerFactsReader.program("who knows\nmore") else {
            Issue.record("a version was found in nothing")
            return
        }
        #expect(why.contains("who knows"))
    }

    @Test("the program is asked through the supervisor, and its process is forgotten")
    func asked() async throws {
        try await PlayedRun.with { run in
            for (path, wanted) in [
                ("\(run.folder)/firecracker", FirecrackerFacts.Program.answers(version: "1.16.2")),
                ("\(run.folder)/none", .missing),
            ] {
                let reactor = try Reactor()
                defer { reactor.shutdown() }
                let reader = FirecrackerFactsReader(reactor: reactor, supervisor: run.supervisor, binary: path)
                #expect(await reader.read().program == wanted)
                #expect(FirecrackerFactsReader.readAlone(binary: path).program == wanted)
            }
            #expect(try await run.supervisor.processes().isEmpty)
        }
    }
}
