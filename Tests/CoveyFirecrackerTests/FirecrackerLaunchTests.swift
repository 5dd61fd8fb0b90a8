import CoveyModel
import CoveySystem
import CoveyTesting
import CoveyVMM
import Glibc
import Testing

@testable import CoveyFirecracker

/// Against the strict server: no real Firecracker is there.
@Suite("Launches of Firecracker", .timeLimit(.minutes(10)))
struct FirecrackerLaunchTests {
    @Test("a machine is configured in order, and its CPUs begin with the first resume alone")
    func launch() async throws {
        try await PlayedRun.with { run in
            let machine = try await run.launch()
            let configured = [
                "PUT /machine-config", "PUT /boot-source", "PUT /drives/disk0", "PUT /drives/disk1",
                "PUT /network-interfaces/net0", "PUT /vsock", "PUT /entropy", "PUT /balloon", "PUT /cpu-config",
            ]
            #expect(run.asked == configured)
            #expect(machine.handle.driver == .firecracker)
            #expect(machine.handle.vmmVersion == "1.16.2")
            #expect(machine.handle.guestSocket == "vsock:1024:\(run.plan.runFolder)/vmm/guest")
            try await machine.resume()
            #expect(run.asked == configured + ["PUT /actions"])
            #expect(run.body("/actions") == ["action_type": "InstanceStart"])
            try await machine.pause()
            try await machine.resume()
            try await machine.powerDown()
            #expect(run.asked.suffix(3) == ["PATCH /vm", "PATCH /vm", "PUT /actions"])
            #expect(run.body("/vm") == ["state": "Resumed"])
            #expect(run.body("/actions") == ["action_type": "SendCtrlAltDel"])
        }
    }

    @Test("a read-only volume has the disk limit too")
    func readOnlyVolume() async throws {
        try await PlayedRun.with { run in
            run.plan.disks[1].serial = "covey-vol"
            _ = try await run.launch()
            #expect(run.body("/drives/{drive_id}")?["rate_limiter"] != nil)
        }
    }

    @Test("kernel, disks, limits, interfaces and channel are as the plan has them")
    func bodies() async throws {
        try await PlayedRun.with { run in
            _ = try await run.launch()
            #expect(run.body("/machine-config")?["mem_size_mib"] == .integer(64))
            let arguments = run.body("/boot-source")?["boot_args"]?.text ?? ""
            #expect(arguments.contains("reboot=k") && arguments.hasSuffix(" covey.last=1"))
            #expect(arguments.contains("covey.disks=covey-root,covey-tools "))
            let drives = run.supervisor.requests.filter { $0.template == "/drives/{drive_id}" }.compactMap(\.body)
            #expect(drives.map { $0["is_read_only"] } == [.bool(false), .bool(true)])
            #expect(drives.map { $0["is_root_device"] } == [.bool(false), .bool(false)])
            #expect(
                drives[0]["rate_limiter"] == [
                    "bandwidth": ["size": .integer(100_000), "refill_time": .integer(100)],
                    "ops": ["size": .integer(50), "refill_time": .integer(100)],
                ])
            #expect(drives[1]["rate_limiter"] == nil)
            #expect(
                run.body("/network-interfaces/{iface_id}") == [
                    "iface_id": "net0", "host_dev_name": "cvt7", "guest_mac": "02:00:00:00:00:07",
                    "mtu": .integer(1450),
                ])
            #expect(run.body("/vsock") == ["guest_cid": .integer(3), "uds_path": "guest"])
            #expect(run.supervisor.plays.first?.opened("disk1") == "\(run.folder)/tools")
        }
    }

    @Test("it runs as its user, in a folder of its own, with the console as standard output and KVM's group")
    func process() async throws {
        try await PlayedRun.with { run in
            _ = try await run.launch()
            let request = try #require(run.supervisor.spawned.first)
            #expect(request.user == PlayedRun.user)
            #expect(request.groups == [77])
            #expect(request.jail?.hostPath(request.workingDirectory) == "\(run.plan.runFolder)/vmm")
            #expect(try run.owner("\(run.plan.runFolder)/vmm") == (PlayedRun.user, 0o700))
            #expect(request.console?.number == 1)
            #expect(request.arguments.contains("--no-seccomp") == false)
            #expect(request.isolatesNetwork && request.jail?.tapChannel != nil)
            let visible = ["\(run.folder)/firecracker", "/dev/kvm", "/dev/net/tun", "/vmm", "/vmm-memory"]
            #expect(request.jail?.mounts.map(\.target) == visible)
            #expect(try run.owner("\(run.folder)/root").user == PlayedRun.user)
            #expect(try run.owner("\(run.folder)/tools") == (0, 0o644))
        }
    }

    @Test("the machine's user opens its files by their descriptors, and nothing else of the root's")
    func rights() async throws {
        try await PlayedRun.with { run in
            let undo = UndoList()
            let files = try FirecrackerFiles(run.plan, FirecrackerPlaces(), undo: undo)
            var descriptors: [Int32: Int32] = [:]
            for descriptor in files.descriptors { descriptors[descriptor.number] = descriptor.source.raw }
            let says = SharedDescriptor(try openFile("\(run.folder)/says", [.writeOnly, .create]))
            descriptors[1] = says.raw
            descriptors[2] = says.raw
            let memory = SharedDescriptor(try openFile("\(run.folder)/saved", [.readWrite, .create]))
            let nobody = ProcessIdentity(pid: 0, startTime: 0, bootID: "")
            _ = try SaveFiles(run.plan.firecrackerHandle(version: "", process: nobody)).offer(memory, Cancellation())
            // What Firecracker does: kernel, initramfs and disks by descriptor, what it makes in its own folder.
            let script = """
                set -ex
                cat /dev/fd/4 /dev/fd/5 /dev/fd/17 > copy
                true <> /dev/fd/16
                echo log > log
                echo memory > /vmm-memory/memory
                ln -s copy api
                if (true <> /dev/fd/17); then exit 3; fi
                if ls /etc; then exit 4; fi
                if touch /vmm-memory/more; then exit 6; fi
                if cat \(run.folder)/vmlinux; then exit 5; fi
                """
            var plan = SpawnPlan(
                arguments: ["/bin/busybox", "sh", "-c", script], environment: ["PATH=/usr/bin:/bin"],
                workingDirectory: "/vmm", descriptors: descriptors,
                rights: .confined(user: PlayedRun.user), isIsolated: true)
            plan.jail = try FirecrackerDriver.jail("/bin/busybox", run.plan)
            let ending = try await BlockingPool("covey-test").run { [plan] () -> ProcessDescriptor.Ending? in
                let process = try plan.start().takeDescriptor()
                var wait = pollfd(fd: process.raw, events: Int16(POLLIN), revents: 0)
                #expect(poll(&wait, 1, 20_000) == 1)
                return try process.reap()
            }
            let said = try readText("\(run.folder)/says")
            #expect(ending == .exited(0), "\(said)")
            #expect(try readSome(files.log.raw, limit: 100) == Array("log\n".utf8))
            #expect(try readText("\(run.folder)/saved") == "memory\n")
            #expect(await undo.run().isEmpty)
            try await run.expectNothingLeft()
        }
    }

    @Test("a machine with all devices that Firecracker takes has no balloon, and one more is refused")
    func devices() async throws {
        try await PlayedRun.with { run in
            let volume = run.plan.disks[1]
            // With an interface, the channel and the source of entropy.
            run.plan.disks += Array(repeating: volume, count: 12)
            let machine = try await run.launch()
            try await machine.resume()
            #expect(run.asked.contains("PUT /drives/disk13") && !run.asked.contains("PUT /balloon"))
            try await run.driver.destroy(machine.handle)
            run.plan.disks.append(volume)
            let copy = run
            let error = await expectError(.invalid) { _ = try await copy.launch() }
            #expect(error?.remedy?.contains("fewer volumes") == true)
        }
    }

    @Test("without an interface it has no tap broker")
    func isolated() async throws {
        try await PlayedRun.with { run in
            run.plan.interfaces = []
            _ = try await run.launch()
            #expect(run.supervisor.spawned.map { $0.jail?.tapChannel } == [nil])
        }
    }

    @Test(
        "what Firecracker cannot do is refused before anything is made, with what can",
        arguments: ["qcow2", "tcg", "cpus", "slot", "share", "memory"])
    func refused(what: String) async throws {
        try await PlayedRun.with { run in
            var code = ErrorCode.unsupported
            switch what {
            case "qcow2": run.plan.disks[0].format = .qcow2
            case "tcg": run.plan.accelerator = .tcg
            case "slot": run.plan.slots = 1
            case "share":
                let folder = SharedFolder(hostPath: "/srv", path: "/srv")
                run.plan.shares = [
                    SharePlan(
                        folder, index: 0, of: run.plan.machine, run: 1, memory: .mebibytes(64), in: run.plan.runFolder)
                ]
            case "cpus":
                run.plan.cpus = 33
                code = .invalid
            case _:
                run.plan.memory = ByteCount(1 << 19)
                code = .invalid
            }
            let copy = run
            let error = await expectError(code) { _ = try await copy.launch() }
            #expect(error?.remedy?.isEmpty == false)
            if what == "qcow2" { #expect(error?.remedy?.contains("disk.strategy") == true) }
            #expect(run.supervisor.spawned.isEmpty)
            try await run.expectNothingLeft()
        }
    }

    @Test(
        "a request that is refused ends the launch with Firecracker's reason, and nothing is left",
        arguments: [
            "GET /version", "PUT /machine-config", "PUT /boot-source", "PUT /drives/{drive_id}",
            "PUT /network-interfaces/{iface_id}", "PUT /vsock", "PUT /entropy", "PUT /balloon", "PUT /cpu-config",
        ])
    func failingMidway(request: String) async throws {
        try await PlayedRun.with { run in
            run.supervisor.prepare {
                $0.answer(request, APIAnswer(400, ["fault_message": "it is\nbroken: /dev/fd/16"]))
            }
            let copy = run
            let error = await expectError(.failure) { _ = try await copy.launch() }
            #expect(
                error?.message.contains("it is; broken: \(run.folder)/root") == true, "\(String(describing: error))")
            #expect(error?.causes.contains { $0.hasPrefix("rollback failed") } == false)
            try await run.expectNothingLeft()
        }
    }

    @Test("a file of Firecracker's that it names by its descriptor is named by its path")
    func names() async throws {
        try await PlayedRun.with { run in
            let text = FirecrackerDriver.readable("cannot open /dev/fd/17, /dev/fd/4", run.plan)
            #expect(text == "cannot open \(run.folder)/tools, \(run.folder)/vmlinux")
        }
    }

    @Test("a process that ends before it answers says what it wrote, and nothing is left")
    func endedEarly() async throws {
        try await PlayedRun.with { run in
            run.supervisor.endNext(saying: "Error: SeccompFilter(missing)\n")
            let copy = run
            let error = await expectError(.failure) { _ = try await copy.launch() }
            #expect(error?.message.contains("signal 9") == true)
            #expect(error?.message.contains("SeccompFilter") == true, "\(String(describing: error))")
            try await run.expectNothingLeft()
        }
    }

    @Test(
        "newer fields are sent only to versions that have them, and 1.16.1 is not paused",
        arguments: [("1.12.0", false, false), ("1.14.0", true, false), ("1.16.1", true, true)])
    func versions(version: String, hasBalloon: Bool, hasMTU: Bool) async throws {
        try await PlayedRun.with { run in
            run.supervisor.prepare { $0.setVersion(version) }
            let machine = try await run.launch()
            #expect(run.asked.contains("PUT /balloon") == hasBalloon)
            #expect((run.body("/network-interfaces/{iface_id}")?["mtu"] != nil) == hasMTU)
            try await machine.resume()
            guard version == "1.16.1" else { return try await machine.pause() }
            _ = await expectError(.unsupported) { try await machine.pause() }
            #expect(!run.asked.contains("PATCH /vm"))
        }
    }

    @Test("VMX and SVM are hidden unless the plan allows nested virtualization", arguments: [false, true])
    func nesting(isAllowed: Bool) async throws {
        try await PlayedRun.with { run in
            run.plan.nestedVirtualization = isAllowed
            _ = try await run.launch()
            func leaf(_ leaf: JSONValue, _ bitmap: JSONValue) -> JSONValue {
                let modifier: JSONValue = ["register": "ecx", "bitmap": bitmap]
                return ["leaf": leaf, "subleaf": "0x0", "flags": .integer(0), "modifiers": .array([modifier])]
            }
            let hidden = JSONValue.array([
                leaf("0x1", "0bxxxxxxxxxxxxxxxxxxxxxxxxxx0xxxxx"),
                leaf("0x80000001", "0bxxxxxxxxxxxxxxxxxxxxxxxxxxxxx0xx"),
            ])
            #expect(run.body("/cpu-config")?["cpuid_modifiers"] == (isAllowed ? nil : hidden))
        }
    }

    @Test("FSRM is hidden on request, and its leaf keeps its subleaves")
    func fsrm() {
        let modifier: JSONValue = ["register": "edx", "bitmap": "0bxxxxxxxxxxxxxxxxxxxxxxxxxxx0xxxx"]
        let leaf: JSONValue = ["leaf": "0x7", "subleaf": "0x0", "flags": .integer(1), "modifiers": .array([modifier])]
        let expected: JSONValue = ["cpuid_modifiers": .array([leaf])]
        #expect(FirecrackerRequest.hiding(nesting: false, fsrm: true).first?.body == expected)
    }

    @Test("a version before 1.12 that answers is not used, and nothing is left")
    func oldVersion() async throws {
        try await PlayedRun.with { run in
            run.supervisor.prepare { $0.setVersion("1.11.0") }
            let copy = run
            let error = await expectError(.unsupported) { _ = try await copy.launch() }
            #expect(error?.message.contains("1.11.0") == true)
            try await run.expectNothingLeft()
        }
    }

    @Test("files that are missing or no kernel are named, and nothing is left")
    func files() async throws {
        try await PlayedRun.with { run in
            var copy = run
            copy.plan.disks[1].path = "\(run.folder)/none"
            let missing = await expectError(.notFound) { [copy] in _ = try await copy.launch() }
            #expect(missing?.message.contains("\(run.folder)/none") == true)
            copy = run
            copy.plan.kernel = "\(run.folder)/initramfs"
            let garbage = await expectError(.corrupt) { [copy] in _ = try await copy.launch() }
            #expect(garbage?.message.contains("not an ELF file") == true)
            copy = run
            try check("chmod") { chmod("\(run.folder)/initramfs", 0o600) }
            await expectError(.denied) { [copy] in _ = try await copy.launch() }
            #expect(run.supervisor.spawned.isEmpty)
            try await run.expectNothingLeft()
        }
    }

    @Test("a run that exists is not started again, and goes on")
    func twice() async throws {
        try await PlayedRun.with { run in
            _ = try await run.launch()
            let copy = run
            await expectError(.conflict) { _ = try await copy.launch() }
            #expect(try await run.supervisor.processes().count == 1)
            #expect(fileExists("\(run.plan.runFolder)/vmm/api"))
        }
    }
}
