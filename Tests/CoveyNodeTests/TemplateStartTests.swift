import CoveyGuestProtocol
import CoveyModel
import CoveyRepositories
import CoveySystem
import CoveyTesting
import CoveyVMM
import Synchronization
import Testing

@testable import CoveyNode

@Suite(.timeLimit(.minutes(10))) struct TemplateStartTests {
    /// The simulated driver with boot templates, whose guests can hang.
    private final class Driver: BootTemplateVMMDriver, SharingVMMDriver {
        struct Script {
            var hangsColdBoots = false
            var hangsTemplateStarts = false
            var failingBuilds = 0
            var builds = 0
        }

        let script = Mutex(Script())
        let name = DriverName.qemu
        private let host: SimulatedHost
        private let base: SimulatedDriver

        init(_ host: SimulatedHost) { (self.host, base) = (host, SimulatedDriver(host)) }

        var builds: Int { script.withLock { $0.builds } }

        func fingerprint() async -> DriverFacts { await base.fingerprint() }
        func accelerator(_ wanted: Accelerator) async throws -> Accelerator { try await base.accelerator(wanted) }
        func adopt(_ handle: MachineHandle) async throws -> any RunningVMM { try await base.adopt(handle) }
        func destroy(_ handle: MachineHandle) async throws { try await base.destroy(handle) }

        func makeTemplate(of state: SharedDescriptor, memory: ByteCount, room: ByteCount, devices: SharedDescriptor)
            async throws
            -> SharedDescriptor?
        {
            try await base.makeTemplate(of: state, memory: memory, room: room, devices: devices)
        }

        func launch(_ plan: LaunchPlan) async throws -> any RunningVMM {
            let vmm = try await base.launch(plan)
            try writeFileAtomically(plan.consoleInput, [])
            if plan.machine == BootTemplateKey.builder {
                let boots = script.withLock { script in
                    script.builds += 1
                    return script.builds > script.failingBuilds
                }
                if boots { try writeFileAtomically(plan.consoleLog, Array("\(BootTemplateProtocol.ready)\n".utf8)) }
            } else if script.withLock({ plan.state == nil ? $0.hangsColdBoots : $0.hangsTemplateStarts }) {
                host.freeze(plan.processName)
            }
            return vmm
        }
    }

    private struct Bench: Sendable {
        let rig: Rig
        let driver: Driver
        let time = ManualTime()

        init(_ rig: Rig, preparing memory: ByteCount? = nil, memoryLeft: ByteCount? = nil) throws {
            (self.rig, driver) = (rig, Driver(rig.host))
            var settings = NodeSettings()
            (settings.bootTemplates, settings.readyLimit) = (1, .seconds(86400))
            settings.defaultMachine = memory.map { MachineSpec(image: "", memory: $0) }
            settings.defaultMachine?.networks = [NetworkAttachment(network: "net")]
            try rig.start(settings: settings, clock: time.node, drivers: [driver], memoryLeft: memoryLeft)
        }

        func tick(_ what: String, until holds: @escaping @Sendable () async throws -> Bool) async throws {
            try await rig.eventually(what) {
                time.clock.advance(by: .milliseconds(500))
                return try await holds()
            }
        }

        /// Creates a VM, and returns its status when it is ready.
        func start(_ name: String, memory: ByteCount = .mebibytes(256)) async throws -> MachineStatus {
            let (machine, operation) = try await rig.create(name) { $0.memory = memory }
            try await tick("\(name) is ready") {
                try await rig.repositories.operations.get(operation.metadata.id).status.state == .succeeded
            }
            return try await rig.repositories.machines.get(machine.metadata.id).status
        }

        /// Starts VMs until the driver has been asked for a number of builds, and one has succeeded.
        func startUntilBuilt(_ builds: Int) async throws {
            let count = Atomic(0)
            try await tick("a template is built") {
                if driver.builds < builds { _ = try await start("v\(count.add(1, ordering: .relaxed).newValue)") }
                return hasTemplate
            }
        }

        var hasTemplate: Bool {
            let directory = rig.layout.bootTemplates
            return ((try? listFolder(directory)) ?? []).contains { fileExists("\(directory)/\($0)/template.json") }
        }
    }

    @Test("a VM whose template's guest does not respond boots cold, and its creation succeeds")
    func fallback() async throws {
        try await Rig.with { rig in
            let bench = try Bench(rig)
            try await bench.startUntilBuilt(1)
            bench.driver.script.withLock { $0.hangsTemplateStarts = true }
            var status = try await bench.start("w0")
            // The template is used only once its build has cleaned up.
            for number in 1..<100 where status.runGeneration == 1 { status = try await bench.start("w\(number)") }
            #expect(status.runGeneration == 2 && status.restarts == 0 && status.lastEnd == nil)
            #expect(!status.timeline.contains { $0.stage == "template" })
            #expect(!rig.host.processes.values.contains { $0.frozen })
            #expect(try await bench.start("next").runGeneration == 1)
        }
    }

    @Test(
        "the next daemon uses a prepared template; a VM maps it unless it is large or memory is short",
        arguments: [(256, 8192, true), (1024, 8192, true), (1025, 8192, false), (256, 300, false)]
            as [(Int64, Int64, Bool)])
    func prepared(memory: Int64, left: Int64, shares: Bool) async throws {
        try await Rig.with { rig in
            let first = try Bench(rig, preparing: .mebibytes(memory))
            try await first.tick("a template is built") { first.hasTemplate && rig.host.processes.isEmpty }
            await rig.kill()
            let second = try Bench(rig, preparing: .mebibytes(memory), memoryLeft: .mebibytes(left))
            let status = try await second.start("web", memory: .mebibytes(memory))
            #expect(status.timeline.contains { $0.stage == "template" } && second.driver.builds == 0)
            #expect(rig.host.processes.values.map(\.sharesMemory) == [shares])
        }
    }

    @Test(
        "a template is removed after a reboot of the host, and when its kernel has changed", arguments: [true, false])
    func stale(reboots: Bool) async throws {
        try await Rig.with { rig in
            let first = try Bench(rig, preparing: .mebibytes(256))
            try await first.tick("a template is built") { first.hasTemplate && rig.host.processes.isEmpty }
            await rig.kill()
            if reboots { rig.host.reboot(as: "next") } else { try writeFileAtomically("\(rig.folder)/tools", [1]) }
            let second = try Bench(rig)
            try await rig.eventually("it is gone") { !second.hasTemplate }
        }
    }

    @Test("a build waits for the VM that missed")
    func waits() async throws {
        try await Rig.with { rig in
            let bench = try Bench(rig)
            bench.driver.script.withLock { $0.hangsColdBoots = true }
            let id = try await rig.create("slow").machine.metadata.id
            try await rig.wait(id, "it runs") { $0?.status.phase == .running }
            try await bench.tick("a minute passes") { bench.time.clock.now.offset > .seconds(60) }
            #expect(bench.driver.builds == 0)
            rig.host.freeze("vm-\(id)-1", false)
            try await bench.tick("the build begins") { bench.driver.builds == 1 }
        }
    }

    @Test("a build that timed out is repeated long before one that failed would be")
    func retry() async throws {
        try await Rig.with { rig in
            let bench = try Bench(rig)
            bench.driver.script.withLock { $0.failingBuilds = 1 }
            _ = try await bench.start("first")
            let builder = BootTemplateKey.builder
            try await bench.tick("the build times out") { bench.driver.builds == 1 && rig.host.living(builder).isEmpty }
            let failedAt = bench.time.clock.now.offset
            try await bench.startUntilBuilt(2)
            #expect(bench.time.clock.now.offset - failedAt < .seconds(600))
        }
    }
}
