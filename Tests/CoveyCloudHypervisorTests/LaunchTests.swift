import CoveyModel
import CoveySystem
import CoveyVMM
import Glibc
import Testing

@testable import CoveyCloudHypervisor

@Suite("Cloud Hypervisor: starts", .timeLimit(.minutes(10)))
struct LaunchTests {
    @Test("a launch creates the machine with its CPUs stopped, by described requests alone")
    func launch() async throws {
        try await Rig.with { rig in
            let plan = try rig.plan(interfaces: 2)
            let (machine, vmm) = try await rig.launch(plan)
            #expect(vmm.actions == ["vmm.ping", "vm.create", "vm.add-net", "vm.add-net", "vm.info"])
            #expect(vmm.state == .created)
            #expect(vmm.taps == 2)
            #expect(vmm.requests.map(\.descriptors) == [0, 0, 1, 1, 0])
            #expect(machine.handle.driver == .cloudHypervisor)
            #expect(machine.handle.vmmVersion == "53.0.0")
            #expect(machine.handle.consoleInput == nil)
            #expect(HybridVsock(machine.handle.guestSocket)?.socket == plan.vsock)
        }
    }

    @Test("a plan can allow nested virtualization")
    func nesting() async throws {
        try await Rig.with { rig in
            var plan = try rig.plan()
            plan.nestedVirtualization = true
            #expect(VMConfiguration(plan).cpus.nested)
        }
    }

    @Test("the configuration has what the plan says")
    func configuration() async throws {
        try await Rig.with { rig in
            let (_, vmm) = try await rig.launch(try rig.plan())
            let config = vmm.config
            #expect(
                config["cpus"]
                    == .object(["boot_vcpus": .integer(2), "max_vcpus": .integer(2), "nested": .bool(false)]))
            #expect(config["memory"] == .object(["size": .integer(256 << 20), "shared": .bool(true)]))
            #expect(config["payload"]?["cmdline"]?.text == "quiet panic=-1 console=ttyS0 covey.x=1")
            let disks = try #require(config["disks"]?.elements)
            #expect(disks.map { $0["serial"]?.text } == ["covey-root", "covey-tools"])
            #expect(disks.map { $0["readonly"] } == [.bool(false), .bool(true)])
            #expect(disks.map { $0["image_type"]?.text } == ["Raw", "Raw"])
            #expect(
                disks[0]["rate_limiter_config"]
                    == .object([
                        "bandwidth": .object(["size": .integer(100_000), "refill_time": .integer(100)]),
                        "ops": .object(["size": .integer(50), "refill_time": .integer(100)]),
                    ]))
            #expect(disks[1]["rate_limiter_config"] == nil)
        }
    }

    @Test("every file is one of the descriptors, and of the machine's user")
    func descriptors() async throws {
        try await Rig.with { rig in
            let plan = try rig.plan()
            let (_, vmm) = try await rig.launch(plan)
            let config = vmm.config
            var paths = (config["disks"]?.elements ?? []).compactMap { $0["path"]?.text }
            paths += ["kernel", "initramfs"].compactMap { config["payload"]?[$0]?.text }
            paths += [config["vsock"]?["socket"]?.text].compactMap { $0 }
            #expect(paths.count == 5)
            for path in paths {
                let parts = path.split(separator: "/")
                #expect(parts.prefix(2) == ["dev", "fd"])
                let number = try #require(parts.dropFirst(2).first.flatMap { Int32($0) })
                #expect(rig.supervisor.descriptor(number, of: plan.processName) != nil)
            }
            #expect(try FileFacts("\(rig.folder)/disk").user == Rig.user)
            #expect(try FileFacts("\(rig.folder)/tools").user == 0)
            let folder = try FileFacts(plan.ownFolder)
            #expect(folder.user == Rig.user && folder.mode == 0o700)
            #expect(try FileFacts(plan.controlSocket).user == 0)
        }
    }

    @Test(
        "the program runs as the machine's user, and sees the host's network only where it has taps", arguments: [0, 1])
    func process(interfaces: Int) async throws {
        try await Rig.with { rig in
            _ = try await rig.launch(try rig.plan(interfaces: interfaces))
            let request = try #require(rig.supervisor.requests.first)
            #expect(request.user == Rig.user)
            #expect(request.groups == [107])
            #expect(request.isolatesNetwork == (interfaces == 0))
            #expect(request.console?.number == 1)
            // Source: Cloud Hypervisor v53.0, cloud-hypervisor/src/main.rs, docs/event-monitor.md and docs/seccomp.md.
            let options = ["--api-socket", "fd=10", "--event-monitor", "fd=2", "--seccomp", "true"]
            #expect(request.arguments == ["/bin/true"] + options)
        }
    }

    @Test(
        "a machine that is refused leaves nothing, and the VMM's words are the error's",
        arguments: ["vm.create", "vm.add-net"])
    func refused(action: String) async throws {
        try await Rig.with { rig in
            let plan = try rig.plan(interfaces: 1)
            rig.supervisor.refuseNext(action, "no such luck")
            let error = await #expect(throws: CoveyError.self) { _ = try await rig.driver.launch(plan) }
            #expect(error?.code == .failure)
            #expect(error?.message == "cloud-hypervisor refused \(action): no such luck")
            #expect(error?.causes == [])
            #expect(try rig.runFiles() == [])
            #expect(try await rig.supervisor.processes() == [])
        }
    }

    @Test("a program that ends at once is an error with its last words")
    func ends() async throws {
        try await Rig.with { rig in
            rig.supervisor.failNext("cloud-hypervisor: 1ms: <vmm> ERROR: no KVM\n")
            let plan = try rig.plan()
            let error = await #expect(throws: CoveyError.self) { _ = try await rig.driver.launch(plan) }
            #expect(
                error?.message == "cloud-hypervisor exited with status 1: cloud-hypervisor: 1ms: <vmm> ERROR: no KVM")
            #expect(try rig.runFiles() == [])
        }
    }

    @Test("what a plan must not ask is refused before anything is made")
    func invalid() async throws {
        try await Rig.with { rig in
            let plan = try rig.plan()
            let secret = "\(rig.folder)/secret"
            try writeFileAtomically(secret, [1])
            let changes: [(ErrorCode, (inout LaunchPlan) -> Void)] = [
                (.unsupported, { $0.accelerator = .tcg }), (.unsupported, { $0.state = SavedState(path: "/x") }),
                (.invalid, { $0.cpus = 0 }), (.invalid, { $0.memory = ByteCount(257 << 18) }),
                (.invalid, { $0.user = 0 }), (.invalid, { $0.disks[0].serial = String(repeating: "x", count: 21) }),
                (.invalid, { $0.disks[0].backing = "/x" }), (.denied, { $0.kernel = secret }),
                (.notFound, { $0.kernel = "/nowhere" }),
            ]
            for (code, change) in changes {
                var wrong = plan
                change(&wrong)
                let error = await #expect(throws: CoveyError.self) { _ = try await rig.driver.launch(wrong) }
                #expect(error?.code == code)
                #expect(try rig.runFiles() == [])
            }
            #expect(rig.supervisor.requests.isEmpty)
        }
    }

    @Test("a volume that is only read is made readable, whoever wrote to it last")
    func readOnlyVolume() async throws {
        try await Rig.with { rig in
            let plan = try rig.plan()
            let volume = plan.disks[1].path
            try check("chmod", volume) { chmod(volume, 0o600) }
            try check("chown", volume) { chown(volume, 65_532, 65_532) }
            _ = try await rig.launch(plan)
            let facts = try FileFacts(volume)
            #expect(facts.mode == 0o644 && facts.user == 65_532)
        }
    }

    @Test("what a qcow2 disk stands on has to be reachable by its name")
    func backing() async throws {
        try await Rig.with { rig in
            var plan = try rig.plan()
            plan.disks[0].format = .qcow2
            plan.disks[0].backing = "\(rig.folder)/tools"
            let refused = plan
            let error = await #expect(throws: CoveyError.self) { _ = try await rig.driver.launch(refused) }
            #expect(error?.code == .unsupported)
            #expect(error?.remedy?.contains("--driver qemu") == true)
            try makeWorldReadable(rig.folder)
            let (_, vmm) = try await rig.launch(plan)
            let disk = try #require(vmm.config["disks"]?.elements?.first)
            #expect(disk["image_type"]?.text == "Qcow2")
            #expect(disk["backing_files"] == .bool(true))
        }
    }

    @Test("a shared folder's socket is lent into the VMM's folder")
    func share() async throws {
        try await Rig.with { rig in
            var plan = try rig.plan()
            let share = try pretendShare(plan, in: rig.folder)
            plan.shares = [share]
            let listener = try listenUnix(share.socket)
            let (_, vmm) = try await rig.launch(plan)
            #expect(vmm.config["fs"]?.elements?.first?["socket"]?.text == "/dev/fd/13/share0")
            #expect(try FileFacts("\(plan.ownFolder)/share0").user == Rig.user)
            _ = try connectUnix("\(plan.ownFolder)/share0")
            #expect(try acceptUnix(listener.raw) != nil)
        }
    }
}
