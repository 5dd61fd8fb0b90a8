import CoveyModel
import CoveySystem
import CoveyTesting
import CoveyVMM
import Glibc
import Testing

@testable import CoveyFirecracker

/// Against the strict server: no real Firecracker is there.
@Suite("Machines of Firecracker", .timeLimit(.minutes(10)))
struct FirecrackerMachineTests {
    private func collected(_ machine: any RunningVMM) async -> [VMMEvent] {
        var events: [VMMEvent] = []
        for await event in machine.events { events.append(event) }
        return events
    }

    @Test("events are what was asked for and the end; a guest that resets itself ends the process with 0")
    func events() async throws {
        for (exit, last) in [
            (ProcessExit.exited(0), [VMMEvent.guestReset, .exited(.exited(0))]),
            (.exited(148), [.exited(.exited(148))]), (.signalled(9), [.exited(.signalled(9))]),
        ] {
            try await PlayedRun.with { run in
                let machine = try await run.launch()
                try await machine.resume()
                try await machine.pause()
                try run.supervisor.end(run.plan.processName, exit)
                #expect(await collected(machine) == [.resumed, .paused] + last)
                #expect(try await run.driver.lastEvents(machine.handle) == last)
                await expectError(.unavailable) { try await machine.resume() }
            }
        }
    }

    @Test("a machine that was let go is taken over as it stands, also before its start")
    func adopt() async throws {
        try await PlayedRun.with { run in
            let first = try await run.launch()
            await first.detach()
            #expect(await collected(first).isEmpty)
            let second = try await run.driver.adopt(first.handle)
            try await second.resume()
            #expect(run.body("/actions") == ["action_type": "InstanceStart"])
            await second.detach()
            #expect(await collected(second) == [.paused, .resumed])
            let third = try await run.driver.adopt(first.handle)
            try await third.resume()
            #expect(run.body("/vm") == ["state": "Resumed"])
            await third.detach()
            #expect(await collected(third).first == .resumed)
            await expectError(.conflict) { _ = try await run.driver.lastEvents(first.handle) }
            try await run.supervisor.kill(first.handle.processName)
            _ = try await run.supervisor.waitForExit(first.handle.processName)
            await expectError(.notFound) { _ = try await run.driver.adopt(first.handle) }
        }
    }

    @Test("destroying ends the process and removes its files, however often, and spares another process of the name")
    func destroy() async throws {
        try await PlayedRun.with { run in
            let machine = try await run.launch()
            var other = machine.handle
            other.process.startTime += 1
            await expectError(.conflict) { try await run.driver.destroy(other) }
            for _ in 0..<2 {
                try await run.driver.destroy(machine.handle)
                #expect(try listFolder(run.plan.runFolder).isEmpty && !fileExists("\(run.folder)/vmm-memory"))
                #expect(try await run.supervisor.processes().isEmpty)
            }
        }
    }

    @Test("a VM whose console log is in its run directory, like a copy guest, starts and leaves nothing")
    func consoleInRunDirectory() async throws {
        try await PlayedRun.with { run in
            run.plan.consoleLog = "\(run.plan.runFolder)/console.log"
            let machine = try await run.launch()
            #expect(fileExists("\(run.plan.runFolder)/vmm/log"))
            #expect(try run.owner("\(run.plan.runFolder)/vmm").user == PlayedRun.user)
            #expect(try run.owner(parentFolder(machine.handle.memoryFile)).user == 0)
            try await run.driver.destroy(machine.handle)
            #expect(try listFolder(run.plan.runFolder).filter { $0 != "console.log" } == [])
        }
    }

    @Test("destroying a VM of release 0.2.0 removes the memory directory that its handle names")
    func releasedMemoryDirectory() async throws {
        try await PlayedRun.with { run in
            var handle = try await run.launch().handle
            handle.memoryFile = "\(run.folder)/vmm/memory"
            try makeFolder("\(run.folder)/vmm")
            try await run.driver.destroy(handle)
            #expect(!fileExists("\(run.folder)/vmm"))
        }
    }

    @Test("what a crash before the handle left is found by the plan alone")
    func destroyByPlan() async throws {
        try await PlayedRun.with { run in
            _ = try await run.launch()
            let process = try #require(try await run.supervisor.processes().first)
            try await run.driver.destroy(
                MachineHandle(plan: run.plan, driver: .firecracker, process: process.identity))
            #expect(try listFolder(run.plan.runFolder).isEmpty)
            #expect(try await run.supervisor.processes().isEmpty)
        }
    }

    @Test("a saved machine is one file, and another process goes on from it with its disks and taps")
    func saveAndLoad() async throws {
        try await PlayedRun.with { run in
            let path = "\(run.folder)/saved"
            let file = SharedDescriptor(try openFile(path, [.readWrite, .create, .exclusive]))
            let machine = try await run.launch()
            await expectError(.conflict) { try await machine.save(to: file, within: .seconds(10)) }
            try await machine.resume()
            try await machine.save(to: file, within: .seconds(30))
            #expect(run.asked.suffix(2) == ["PATCH /vm", "PUT /snapshot/create"])
            #expect(run.body("/snapshot/create")?["snapshot_type"] == "Diff")
            // It may be saved again while it stands, into the same file.
            try await machine.save(to: file, within: .seconds(30))
            #expect(try run.owner(path).user == 0 && FileFacts(path).allocated < 1 << 20)
            #expect(try listFolder("\(run.plan.runFolder)/vmm").sorted() == ["api", "log"])
            try await run.driver.destroy(machine.handle)

            run.plan.runGeneration = 2
            run.plan.runFolder = "\(run.folder)/run2"
            try makeFolder(run.plan.runFolder)
            run.plan.interfaces[0].tap = "cvt8"
            run.plan.state = SavedState(path: path)
            let before = run.asked.count
            let second = try await run.launch()
            #expect(Array(run.asked[before...]) == ["PUT /snapshot/load"])
            let body = run.body("/snapshot/load")
            #expect(body?["resume_vm"] == .bool(false))
            #expect(body?["network_overrides"] == .array([["iface_id": "net0", "host_dev_name": "cvt8"]]))
            #expect(run.supervisor.plays.last?.opened("disk0") == "\(run.folder)/root")
            try await second.resume()
            #expect(run.body("/vm") == ["state": "Resumed"])
            try await run.driver.destroy(second.handle)
        }
    }

    @Test("the memory goes straight into its file also where the run's folder is in the host's memory")
    func otherFileSystem() async throws {
        try await PlayedRun.with { run in
            let runFolder = run.folder.replacing("/tmp/", with: "/dev/shm/")
            try makeFolder(runFolder)
            defer {
                do { try removeTree(runFolder) } catch { Issue.record(error) }
            }
            run.plan.runFolder = runFolder
            run.plan.memory = .mebibytes(32)
            let path = "\(run.folder)/saved"
            let file = SharedDescriptor(try openFile(path, [.readWrite, .create, .exclusive]))
            let machine = try await run.launch()
            try await machine.resume()
            try await machine.save(to: file, within: .seconds(30))
            var information = stat()
            try check("stat") { stat(path, &information) }
            #expect(run.supervisor.plays.first?.savedTo == UInt64(information.st_ino))
            #expect(try listFolder("\(run.folder)/vmm-memory").isEmpty)
            // What is kept elsewhere gets a copy.
            let other = SharedDescriptor(try openFile("\(runFolder)/saved", [.readWrite, .create, .exclusive]))
            try await machine.save(to: other, within: .seconds(30))
            #expect(try SavedRun(reading: other, "saved").memory == 32 << 20)
            try await run.driver.destroy(machine.handle)
        }
    }

    @Test("a file that is no saved machine, or is cut off, is refused before anything is started")
    func damaged() async throws {
        try await PlayedRun.with { run in
            let whole = [UInt8](repeating: 0x4D, count: 8192) + [UInt8](repeating: 1, count: 100)
            let trailer = SavedRun(memory: 8192, state: 100).trailer
            for (index, bytes) in [
                [], [UInt8](repeating: 0, count: 10), whole, whole + trailer.dropLast(), whole.dropLast() + trailer,
                whole + SavedRun(memory: .max, state: 100).trailer, whole + SavedRun(memory: -1, state: 8293).trailer,
            ].enumerated() {
                run.plan.state = SavedState(path: "\(run.folder)/saved\(index)")
                try writeFileAtomically("\(run.folder)/saved\(index)", Array(bytes))
                let copy = run
                await expectError(.corrupt) { _ = try await copy.launch() }
                try await run.expectNothingLeft()
            }
            #expect(run.supervisor.spawned.isEmpty)
        }
    }

    @Test("a state that Firecracker refuses is told as damaged, and nothing is left")
    func refusedState() async throws {
        try await PlayedRun.with { run in
            let bytes = [UInt8](repeating: 0, count: 8192) + Array("no devices".utf8)
            let path = "\(run.folder)/saved"
            try writeFileAtomically(path, bytes + SavedRun(memory: 8192, state: 10).trailer)
            run.plan.state = SavedState(path: path)
            let copy = run
            let error = await expectError(.corrupt) { _ = try await copy.launch() }
            #expect(error?.description.contains("Load snapshot error") == true, "\(String(describing: error))")
            try await run.expectNothingLeft()
        }
    }

    @Test("a save that is refused leaves the machine as it is and nothing of the save")
    func refusedSave() async throws {
        try await PlayedRun.with { run in
            run.supervisor.prepare {
                $0.answer("PUT /snapshot/create", APIAnswer(400, ["fault_message": "no room"]))
            }
            let machine = try await run.launch()
            try await machine.resume()
            let file = SharedDescriptor(try openFile("\(run.folder)/saved", [.readWrite, .create, .exclusive]))
            let error = await expectError(.unsupported) { try await machine.save(to: file, within: .seconds(10)) }
            #expect(error?.description.contains("no room") == true)
            #expect(try listFolder("\(run.plan.runFolder)/vmm").sorted() == ["api", "log"])
            try await machine.resume()
        }
    }

    @Test("what it uses is said while it is there")
    func figures() async throws {
        try await PlayedRun.with { run in
            let machine = try await run.launch()
            #expect(try await machine.figures().residentMemory.bytes > 0)
            try await run.driver.destroy(machine.handle)
            await expectError(.notFound) { _ = try await machine.figures() }
        }
    }

    @Test("a disk grows in its file, and Firecracker reads its size again; a limit is set and taken away")
    func disks() async throws {
        try await PlayedRun.with { run in
            let machine = try await run.launch()
            try await machine.resume()
            try await machine.grow(disk: 0, to: ByteCount(1 << 20))
            var information = stat()
            try check("stat") { stat("\(run.folder)/root", &information) }
            #expect(information.st_size == 1 << 20)
            #expect(run.body("/drives/{drive_id}") == ["drive_id": "disk0", "path_on_host": "/dev/fd/16"])
            await expectError(.failure) { try await machine.grow(disk: 0, to: ByteCount(4096)) }
            try await machine.limit(disk: 0, to: TrafficLimit(bytesPerSecond: 2_000_000, burstBytes: 4_000_000))
            let none: JSONValue = ["size": .integer(0), "refill_time": .integer(0)]
            #expect(
                run.body("/drives/{drive_id}")?["rate_limiter"] == [
                    "bandwidth": ["size": .integer(4_000_000), "refill_time": .integer(2000)], "ops": none,
                ])
            try await machine.limit(disk: 0, to: nil)
            #expect(run.body("/drives/{drive_id}")?["rate_limiter"] == ["bandwidth": none, "ops": none])
            await expectError(.failure) { try await machine.limit(disk: 7, to: nil) }
        }
    }
}
