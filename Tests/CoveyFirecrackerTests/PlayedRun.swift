import CoveyModel
import CoveySystem
import CoveyTesting
import CoveyVMM
import Glibc
import Testing

@testable import CoveyFirecracker

/// A plan with files of its own, and a driver whose Firecrackers are played.
struct PlayedRun: Sendable {
    static let user: UInt32 = 61_234

    var plan: LaunchPlan
    let folder: String
    let supervisor: PlayingSupervisor
    let driver: FirecrackerDriver
    private let reactor: Reactor

    /// Runs `body`, then ends all processes, removes all files, and expects that no request was against the document.
    static func with(_ body: (inout PlayedRun) async throws -> Void) async throws {
        signal(SIGPIPE, SIG_IGN)
        let folder = "/tmp/cvy-fc-\(UInt32.random(in: .min ... .max))"
        let reactor = try Reactor()
        defer { reactor.shutdown() }
        var run = try PlayedRun(folder: folder, reactor: reactor)
        var failure: (any Error)?
        do { try await body(&run) } catch { failure = error }
        for process in try await run.supervisor.processes() { try await run.supervisor.kill(process.name) }
        try removeTree(folder)
        #expect(run.supervisor.refusals.isEmpty)
        if let failure { throw failure }
    }

    private init(folder: String, reactor: Reactor) throws {
        self.folder = folder
        self.reactor = reactor
        try makeFolder("\(folder)/run")
        try writeFileAtomically(
            "\(folder)/firecracker", Array("#!/bin/sh\necho 'Firecracker v1.16.2'\n".utf8), mode: 0o755)
        try writeFileAtomically(
            "\(folder)/vmlinux", [0x7F, 0x45, 0x4C, 0x46] + [UInt8](repeating: 0, count: 60), mode: 0o644)
        try writeFileAtomically("\(folder)/initramfs", [1], mode: 0o644)
        try writeFileAtomically("\(folder)/root", [UInt8](repeating: 0, count: 4096))
        try writeFileAtomically("\(folder)/tools", [UInt8](repeating: 0, count: 4096), mode: 0o600)
        supervisor = PlayingSupervisor(reactor: reactor)
        driver = FirecrackerDriver(
            reactor: reactor, supervisor: supervisor, binary: "\(folder)/firecracker",
            facts: {
                FirecrackerFacts(
                    machine: "x86_64", hasVirtualisationFlag: true, kvm: .usable(group: 77),
                    program: .answers(version: "1.16.2"))
            })
        let mac = try #require(MACAddress("02:00:00:00:00:07"))
        plan = LaunchPlan(
            machine: MachineID(high: 7, low: UInt64.random(in: .min ... .max)), name: "web",
            instance: InstanceID(random: 7),
            runGeneration: 1, accelerator: .kvm, cpus: 2, memory: .mebibytes(64), kernel: "\(folder)/vmlinux",
            initramfs: "\(folder)/initramfs", kernelArguments: ["covey.last=1"],
            disks: [
                DiskPlan(path: "\(folder)/root", format: .raw, readOnly: false, serial: "covey-root"),
                DiskPlan(path: "\(folder)/tools", format: .raw, readOnly: true, serial: "covey-tools"),
            ],
            diskLimit: TrafficLimit(bytesPerSecond: 1_000_000, operationsPerSecond: 500),
            interfaces: [InterfacePlan(tap: "cvt7", mac: mac, mtu: 1450)],
            runFolder: "\(folder)/run", memoryFile: "\(folder)/memory", consoleLog: "\(folder)/console.log",
            user: Self.user)
        plan.givesMemoryBack = true
    }

    /// What was asked, as `PUT /vsock`, but for questions about the state.
    var asked: [String] {
        supervisor.requests.map { request in
            request.parameters.reduce("\(request.method) \(request.template)") {
                $0.replacing("{\($1.key)}", with: $1.value)
            }
        }.filter { !$0.hasPrefix("GET") }
    }

    /// The last body that was sent to a path of the document.
    func body(_ template: String) -> JSONValue? { supervisor.requests.last { $0.template == template }?.body }

    /// Launches the plan.
    func launch() async throws -> FirecrackerMachine {
        try #require(try await driver.launch(plan) as? FirecrackerMachine)
    }

    /// The user of a file and its permissions.
    func owner(_ path: String) throws -> (user: UInt32, mode: UInt32) {
        var information = stat()
        try check("stat", path) { stat(path, &information) }
        return (information.st_uid, information.st_mode & 0o777)
    }

    /// Expects that a run has left neither files nor processes, and its disks as they were.
    func expectNothingLeft(_ location: SourceLocation = #_sourceLocation) async throws {
        #expect(try listFolder(plan.runFolder).isEmpty, sourceLocation: location)
        #expect(!fileExists("\(folder)/vmm-memory"), sourceLocation: location)
        #expect(try await supervisor.processes().isEmpty, sourceLocation: location)
        #expect(try owner("\(folder)/root").user == 0, sourceLocation: location)
        #expect(try owner("\(folder)/tools").mode == 0o600, sourceLocation: location)
    }
}
