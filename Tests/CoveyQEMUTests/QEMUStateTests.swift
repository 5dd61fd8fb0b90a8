import CoveyModel
import CoveySystem
import CoveyVMM
import Glibc
import Testing

@testable import CoveyQEMU

@Suite("The state of real machines on QEMU", .serialized)
struct QEMUStateTests {
    @Test("a machine that was written to a file goes on from it in another process, disk and channel included")
    func elsewhere() async throws {
        try await MachineRun.with("devices") { run in
            try prepareDisks(&run)
            let first = try await waiting(run)
            let state = "\(run.folder)/state"
            try await save(first, to: state)
            #expect(try await qmp(first).status() == "paused")
            try await run.driver.destroy(first.handle)
            run.expectNothingLeft()

            run.plan.state = SavedState(path: state)
            let second = try await run.launch()
            #expect(try await qmp(second).status() == "paused")
            let channel = try await ByteStream.connect(to: second.handle.guestSocket, reactor: run.reactor)
            try await second.resume()
            try await channel.write(Array("both\n".utf8))
            #expect(try await line(of: channel) == "answer to both")
            #expect(try await MachineRun.events(second).suffix(2) == [.guestPoweredOff, .exited(.exited(0))])
            #expect(try readText("\(run.folder)/tools").hasPrefix("tools"))
            try await run.driver.destroy(second.handle)
        }
    }

    @Test("a machine that was written to a file can go on where it is")
    func here() async throws {
        try await MachineRun.with("devices") { run in
            try prepareDisks(&run)
            let vmm = try await waiting(run)
            let channel = try await ByteStream.connect(to: vmm.handle.guestSocket, reactor: run.reactor)
            for name in ["one", "two"] {
                try await save(vmm, to: "\(run.folder)/\(name)")
                try await vmm.resume()
            }
            try await channel.write(Array("still\n".utf8))
            #expect(try await line(of: channel) == "answer to still")
        }
    }

    @Test("a file that takes nothing more is said, and the machine goes on")
    func full() async throws {
        try await MachineRun.with("devices") { run in
            try prepareDisks(&run)
            let vmm = try await waiting(run)
            let error = await #expect(throws: CoveyError.self) { try await save(vmm, to: "/dev/full") }
            #expect(error?.code == .exhausted && "\(error as Any)".contains("No space left"), "\(error as Any)")
            let channel = try await ByteStream.connect(to: vmm.handle.guestSocket, reactor: run.reactor)
            try await vmm.resume()
            try await channel.write(Array("full\n".utf8))
            #expect(try await line(of: channel) == "answer to full")
        }
    }

    @Test("a file that was cut, or is none, starts nothing and leaves nothing", arguments: ["cut", "foreign"])
    func unusable(kind: String) async throws {
        try await MachineRun.with("devices") { run in
            try prepareDisks(&run)
            let state = "\(run.folder)/state"
            if kind == "cut" {
                let vmm = try await waiting(run)
                try await save(vmm, to: state)
                try await run.driver.destroy(vmm.handle)
                #expect(truncate(state, 1 << 20) == 0)
            } else {
                try writeFileAtomically(state, [UInt8](repeating: 7, count: 1 << 16))
            }
            run.plan.state = SavedState(path: state)
            let error = await #expect(throws: CoveyError.self) { _ = try await run.launch() }
            #expect(error?.code == .corrupt, "\(error as Any)")
            run.expectNothingLeft()
            #expect(try await run.supervisor.processes().isEmpty)
        }
    }

    @Test(
        "copies of a machine go on from its memory, share what they do not change, and nobody can change the template")
    func template() async throws {
        try await MachineRun.with("devices") { run in
            try prepareDisks(&run)
            let source = try #require(try await waiting(run) as? any TemplateVMM)
            let devices = "\(run.folder)/devices"
            let file = SharedDescriptor(try openFile(devices, [.readWrite, .create]))
            let (memory, isCopy) = try await source.becomeTemplate(devices: file, within: .seconds(30)) {}
            #expect(try !isCopy && FileFacts(devices).size < 1 << 20)
            try await run.driver.destroy(source.handle)
            #expect(mmap(nil, 4096, PROT_READ | PROT_WRITE, MAP_SHARED, memory.raw, 0) == MAP_FAILED)
            #expect(pwrite(memory.raw, "x", 1, 0) == -1 && ftruncate(memory.raw, 4096) == -1)

            var copies: [any RunningVMM] = []
            let outcome: Result<Void, any Error>
            do {
                for index in 0..<2 {
                    copies.append(
                        try await run.driver.launch(try copy(run, index, SavedState(path: devices, template: memory))))
                }
                for (index, copy) in copies.enumerated() {
                    #expect(try await qmp(copy).status() == "paused")
                    let channel = try await ByteStream.connect(to: copy.handle.guestSocket, reactor: run.reactor)
                    try await copy.resume()
                    try await channel.write(Array("copy \(index)...\n".utf8))
                    #expect(try await line(of: channel) == "answer to copy \(index)...")
                    let own = try privateMemory(copy.handle.process.pid)
                    #expect(own < .mebibytes(96), "\(own) of 128 MiB are its own, QEMU's included")
                }
                try await again(run, copies[0], memory)
                outcome = .success(())
            } catch { outcome = .failure(error) }
            for copy in copies { try await run.driver.destroy(copy.handle) }
            try outcome.get()
        }
    }

    @Test("a machine whose memory has become a template can go on, and what it changes is in the next one")
    func kept() async throws {
        try await MachineRun.with("devices") { run in
            try prepareDisks(&run)
            let source = try #require(try await waiting(run) as? any TemplateVMM)
            let devices = "\(run.folder)/devices"
            let file = SharedDescriptor(try openFile(devices, [.readWrite, .create]))
            var last: SharedDescriptor?
            for round in 0..<3 {
                // As where the fork is refused, or its daemon dies, after that.
                let (memory, isCopy) = try await source.becomeTemplate(devices: file, within: .seconds(30)) {}
                #expect(!isCopy, "it is the machine's own still, which goes on changing it")
                last = memory
                guard round < 2 else { break }
                let channel = try await ByteStream.connect(to: source.handle.guestSocket, reactor: run.reactor)
                try await source.resume()
                try await channel.write(Array("\(round)...\n".utf8))
                #expect(try await line(of: channel) == "answer to \(round)...")
            }
            let state = SharedDescriptor(try openFile("\(run.folder)/state", [.readWrite, .create]))
            #expect(try await source.save(to: state, devices: file, within: .seconds(30)) == nil)
            try await run.driver.destroy(source.handle)
            for state in [SavedState(path: devices, template: last), SavedState(path: "\(run.folder)/state")] {
                let index = state.template == nil ? 1 : 0
                let copy = try await run.driver.launch(try copy(run, index, state))
                let channel = try await ByteStream.connect(to: copy.handle.guestSocket, reactor: run.reactor)
                try await copy.resume()
                try await channel.write(Array("copy\n".utf8))
                #expect(try await line(of: channel) == "answer to copy")
                try await run.driver.destroy(copy.handle)
            }
        }
    }

    /// Expects a copy of a copy: its memory is copied once, and it goes on from there as often as it is wanted.
    private func again(_ run: MachineRun, _ vmm: any RunningVMM, _ template: SharedDescriptor) async throws {
        let source = try #require(vmm as? any TemplateVMM)
        let devices = "\(run.folder)/again"
        let file = SharedDescriptor(try openFile(devices, [.readWrite, .create]))
        for round in 0..<2 {
            let (memory, isCopy) = try await source.becomeTemplate(devices: file, within: .seconds(30)) {}
            #expect(isCopy && memory.raw != template.raw)
            #expect(pwrite(memory.raw, "x", 1, 0) == -1 && ftruncate(memory.raw, 4096) == -1)
            #expect(try FileFacts(descriptor: memory.raw).allocated < 100 << 20, "what was never used is not copied")
            let copy = try await run.driver.launch(
                try self.copy(run, 2 + round, SavedState(path: devices, template: memory)))
            let answer: Result<String, any Error>
            do {
                let channel = try await ByteStream.connect(to: copy.handle.guestSocket, reactor: run.reactor)
                try await copy.resume()
                try await channel.write(Array("round \(round)\n".utf8))
                answer = .success(try await line(of: channel))
            } catch { answer = .failure(error) }
            try await run.driver.destroy(copy.handle)
            #expect(try answer.get() == "answer to round \(round)")
            // The one that it was copied of can go on as well.
            try await source.resume()
        }
        let channel = try await ByteStream.connect(to: vmm.handle.guestSocket, reactor: run.reactor)
        try await channel.write(Array("itself\n".utf8))
        #expect(try await line(of: channel) == "answer to itself")
    }

    @Test("a machine that is written goes on in its memory in another process, again and again")
    func retained() async throws {
        try await MachineRun.with("devices") { run in
            try prepareDisks(&run)
            var vmm = try await waiting(run)
            let devices = "\(run.folder)/devices"
            for round in 0..<3 {
                let source = try #require(vmm as? any TemplateVMM)
                let files = try ["\(run.folder)/state\(round)", "\(devices)\(round)"].map {
                    SharedDescriptor(try openFile($0, [.readWrite, .create]))
                }
                let memory = try #require(
                    try await source.save(to: files[0], devices: files[1], within: .seconds(60)))
                try await run.driver.destroy(vmm.handle)
                run.plan.state = SavedState(path: "\(devices)\(round)", own: memory)
                vmm = try await run.launch()
                #expect(try await (vmm as? any TemplateVMM)?.template() == nil)
                let channel = try await ByteStream.connect(to: vmm.handle.guestSocket, reactor: run.reactor)
                try await vmm.resume()
                try await channel.write(Array("\(round)...\n".utf8))
                #expect(try await line(of: channel) == "answer to \(round)...")
            }
            try await run.driver.destroy(vmm.handle)
            // What was written first is of that time still.
            run.plan.state = SavedState(path: "\(run.folder)/state0")
            vmm = try await run.launch()
            let channel = try await ByteStream.connect(to: vmm.handle.guestSocket, reactor: run.reactor)
            try await vmm.resume()
            try await channel.write(Array("first\n".utf8))
            #expect(try await line(of: channel) == "answer to first")
            try await run.driver.destroy(vmm.handle)
        }
    }

    @Test("several machines share what was written to a file of one")
    func shared() async throws {
        try await MachineRun.with("devices") { run in
            try prepareDisks(&run)
            let first = try await waiting(run)
            let state = "\(run.folder)/state"
            try await save(first, to: state)
            try await run.driver.destroy(first.handle)
            let devices = "\(run.folder)/devices"
            let made = try await run.driver.makeTemplate(
                of: SharedDescriptor(try openFile(state, .readOnly)), memory: run.plan.memory, room: ByteCount(0),
                devices: SharedDescriptor(try openFile(devices, [.readWrite, .create])))
            let memory = try #require(made)
            #expect(pwrite(memory.raw, "x", 1, 0) == -1)
            for index in 0..<2 {
                let copy = try await run.driver.launch(
                    try copy(run, index, SavedState(path: devices, template: memory)))
                let answer: Result<String, any Error>
                do {
                    let channel = try await ByteStream.connect(to: copy.handle.guestSocket, reactor: run.reactor)
                    try await copy.resume()
                    try await channel.write(Array("\(index)...\n".utf8))
                    answer = .success(try await line(of: channel))
                } catch { answer = .failure(error) }
                try await run.driver.destroy(copy.handle)
                #expect(try answer.get() == "answer to \(index)...")
            }
        }
    }

    /// The plan of a copy, with files of its own.
    private func copy(_ run: MachineRun, _ index: Int, _ state: SavedState) throws -> LaunchPlan {
        var plan = run.plan
        plan.machine = IdentifierSource(time: { Timestamp(milliseconds: 1_800_000_000_001) }).next()
        plan.runFolder = "\(run.folder)/copy\(index)"
        plan.consoleLog = "\(run.folder)/console\(index)"
        plan.disks[0].path = "\(run.folder)/root\(index)"
        try makeFolder(plan.runFolder)
        try writeFileAtomically(plan.disks[0].path, try readFile("\(run.folder)/root"))
        plan.state = state
        return plan
    }

    /// What a process has of memory that nobody shares. Source: proc(5), smaps_rollup.
    private func privateMemory(_ pid: Int32) throws -> ByteCount {
        let lines = try readText("/proc/\(pid)/smaps_rollup").split(separator: "\n")
        let pages = lines.filter { $0.hasPrefix("Private_") }.compactMap { line in
            line.split(whereSeparator: \.isWhitespace).dropFirst().first.flatMap { Int64($0) }
        }
        return ByteCount(pages.reduce(0, +) << 10)
    }

    private func prepareDisks(_ run: inout MachineRun) throws {
        let (root, tools) = ("\(run.folder)/root", "\(run.folder)/tools")
        try writeFileAtomically(root, Array("based".utf8) + [UInt8](repeating: 0, count: 1 << 20 - 5))
        try writeFileAtomically(tools, Array("tools".utf8) + [UInt8](repeating: 0, count: 1 << 16 - 5))
        run.plan.disks = [
            DiskPlan(path: root, format: .raw, readOnly: false, serial: "covey-root"),
            DiskPlan(path: tools, format: .raw, readOnly: true, serial: "covey-tools"),
        ]
    }

    /// A machine whose guest waits for a line on its channel.
    private func waiting(_ run: MachineRun) async throws -> any RunningVMM {
        let vmm = try await run.launch()
        try await vmm.resume()
        try await run.console().wait(for: "covey: port covey.0")
        return vmm
    }

    private func save(_ vmm: any RunningVMM, to path: String) async throws {
        let saving = try #require(vmm as? any SavingVMM)
        let file = SharedDescriptor(try openFile(path, path == "/dev/full" ? [.readWrite] : [.readWrite, .create]))
        try await saving.save(to: file, within: .seconds(60))
    }

    private func qmp(_ vmm: any RunningVMM) throws -> QEMUMachine { try #require(vmm as? QEMUMachine) }

    private func line(of channel: ByteStream) async throws -> String {
        try await withDeadline(.seconds(60), "a line from the guest") {
            var text: [UInt8] = []
            while text.last != UInt8(ascii: "\n") {
                let bytes = try await channel.read()
                if bytes.isEmpty { break }
                text += bytes
            }
            return String(decoding: text.dropLast(), as: UTF8.self)
        }
    }
}
