import CoveyModel
import CoveySystem
import CoveyTesting
import CoveyVMM
import Glibc
import Testing

@testable import CoveyFirecracker

/// Against the strict server.
@Suite("Templates and copies of Firecracker VMs", .timeLimit(.minutes(10)))
struct FirecrackerCopyTests {
    /// Forks a VM, and plans the next run from its template. Returns the first byte of pages 1 to 3.
    private func fork(_ machine: FirecrackerMachine, _ run: inout PlayedRun) async throws -> [UInt8] {
        let path = "\(run.folder)/devices-\(run.asked.count)"
        let devices = SharedDescriptor(try openFile(path, [.readWrite, .create, .exclusive]))
        let memory = try await machine.becomeTemplate(devices: devices, within: .seconds(60)) {}.memory
        #expect(pwrite(memory.raw, "x", 1, 0) == -1 && errno == EPERM)
        #expect(try FileFacts(descriptor: memory.raw).allocated < 1 << 20)
        run.plan.state = SavedState(path: path, template: memory)
        return try (1...3).flatMap { try readBytes(memory.raw, at: $0 * 4096, count: 1, "") }
    }

    @Test("a fork of a fork has the base and the changes, and a second save of one VMM is complete")
    func diffs() async throws {
        try await PlayedRun.with { run in
            let first = try await run.launch()
            try await first.resume()
            run.supervisor.plays[0].write([1: 1, 2: 2])
            #expect(try await fork(first, &run) == [1, 2, 0])
            #expect(try await first.template() == nil)
            try await run.driver.destroy(first.handle)

            let second = try await run.launch()
            #expect(try await second.template() != nil)
            run.supervisor.plays[1].write([2: 0, 3: 3])
            #expect(try await fork(second, &run) == [1, 0, 3])
            #expect(run.body("/snapshot/create")?["snapshot_type"] == "Diff")

            let adopted = try #require(try await run.driver.adopt(second.handle) as? FirecrackerMachine)
            #expect(try await fork(adopted, &run) == [1, 0, 3])
            #expect(run.body("/snapshot/create")?["snapshot_type"] == "Full")
            #expect(try listFolder("\(run.folder)/vmm-memory").isEmpty)
        }
    }

    @Test("a VMM without a launch note is saved in full, by the path that release 0.2.0 gave it")
    func released() async throws {
        try await PlayedRun.with { run in
            let handle = try await run.launch().handle
            try removeFile("\(run.plan.runFolder)/launch")
            let files = try SaveFiles(handle)
            #expect(!files.isDiff && files.diskPath == "/dev/fd/7/memory")
        }
    }

    @Test("a start from a boot template announces each disk, and limits all but the tools")
    func replacedDisks() async throws {
        try await PlayedRun.with { run in
            let first = try await run.launch()
            try await first.resume()
            _ = try await fork(first, &run)
            try await run.driver.destroy(first.handle)
            run.plan.state?.replacesDisks = true
            _ = try await run.launch()
            let drives = ["disk0", "disk0", "disk1"].map { "PATCH /drives/\($0)" }
            #expect(run.asked.suffix(4) == ["PUT /snapshot/load"] + drives)
        }
    }

    @Test("a held guest stays stopped until the end, and then is as last requested", arguments: [false, true])
    func held(pauses: Bool) async throws {
        try await PlayedRun.with { run in
            let machine = try await run.launch()
            try await machine.resume()
            await expectError(.exhausted) {
                try await machine.whileHeld {
                    try await machine.resume()
                    #expect(try await machine.api.state() == .paused && machine.isHeld)
                    if pauses { try await machine.pause() }
                    throw CoveyError(.exhausted, "no room")
                }
            }
            #expect(try await machine.api.state() == (pauses ? .paused : .running) && !machine.isHeld)
        }
    }

    @Test("the clock's real-time flag is cleared only in a state that is understood")
    func clock() {
        func state(flags: UInt64, crc: UInt64) -> DeviceState {
            let words = [99, flags, 5_000_000_000, 77, 0, 0, crc]
            return DeviceState([1] + words.withUnsafeBytes { Array($0) })
        }
        func stopped(_ state: DeviceState, at milliseconds: Int64) -> DeviceState {
            var state = state
            state.stopClock(savedBetween: .init(milliseconds: milliseconds), and: .init(milliseconds: milliseconds + 9))
            return state
        }
        let saved = state(flags: 12, crc: 0xCFE_A7E6_2E37_B4F5)
        #expect(stopped(saved, at: 4995) == state(flags: 8, crc: 0xCB6F_C728_F6F8_117E))
        #expect(stopped(saved, at: 6000) == saved)
        #expect(stopped(state(flags: 12, crc: 1), at: 4995) == state(flags: 12, crc: 1))
    }

    @Test("disk traffic is the sum of the complete lines of the metrics")
    func counters() {
        let line = #"{"block_disk0":{"read_bytes":9},"block":{"read_bytes":3,"read_count":1,"write_bytes":4}}"#
        var counters = DiskCounters()
        counters.add(Array("\(line)\n\(line)\n\(line.prefix(60))".utf8))
        #expect(counters.total == DiskFigures(index: 0, readBytes: 6, readOperations: 2, writtenBytes: 8))
    }
}
