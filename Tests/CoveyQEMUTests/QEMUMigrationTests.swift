import CoveyModel
import CoveySystem
import CoveyVMM
import Glibc
import Testing

@testable import CoveyQEMU

@Suite("Live migration between real QEMUs", .serialized)
struct QEMUMigrationTests {
    /// Launches a run with a disk and a directory of its own.
    private func launch(_ generation: Int64, _ run: MachineRun) async throws -> QEMUMachine {
        var plan = run.plan
        (plan.runGeneration, plan.runFolder) = (generation, "\(run.folder)/\(generation)")
        try makeFolder(plan.runFolder)
        let disk = "\(run.folder)/disk\(generation)"
        try writeFileAtomically(disk, [])
        #expect(truncate(disk, 64 << 20) == 0)
        plan.disks = [DiskPlan(path: disk, format: .raw, readOnly: false, serial: "data")]
        plan.memoryPadding = MachineShape(MachineSpec(image: ""), slots: 0).memoryPadding(under: .tcg)
        plan.awaitsMigration = generation > 1
        return try #require(try await run.driver.launch(plan) as? QEMUMachine)
    }

    private func resume(_ vmm: QEMUMachine, _ run: MachineRun) async throws {
        try await vmm.resume()
        try await run.supervisor.console(vmm.handle.processName).wait(for: "covey: wrote")
    }

    private func migrate(_ source: QEMUMachine, to target: QEMUMachine, cutAtStop: Bool = false) async throws {
        #expect(try await source.writableDisks() == ["data": 64 << 20])
        let (sending, receiving) = (try await source.beginSending(["data"]), try await target.beginReceiving(["data"]))
        let channels = sending.channels + receiving.channels
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { for channel in channels { channel.shutdown() } }
            for (from, to) in zip(channels, receiving.channels + sending.channels) {
                group.addTask {
                    while case let bytes = try await from.read(), !bytes.isEmpty { try await to.write(bytes) }
                }
            }
            try await sending.complete { progress in
                if cutAtStop, case .stopped = progress { for channel in channels { channel.shutdown() } }
            }
            try await receiving.complete { _ in }
        }
    }

    private func differingPages(_ first: String, _ second: String) throws -> Int {
        let one = try openFile(first, .readOnly)
        let other = try openFile(second, .readOnly)
        var count = 0
        while let page = try readSome(one.raw, limit: 4096), !page.isEmpty {
            if memcmp(page, try #require(try readSome(other.raw, limit: 4096)), page.count) != 0 { count += 1 }
        }
        return count
    }

    @Test("the memory and the disk of a guest that writes to both arrive byte for byte")
    func identical() async throws {
        try await MachineRun.with("churn") { run in
            var source = try await launch(1, run)
            try await resume(source, run)
            for generation in 2...(getenv("COVEY_SOAK") == nil ? 4 : 91) as ClosedRange<Int64> {
                let target = try await launch(generation, run)
                try await migrate(source, to: target)
                #expect(try differingPages(source.memoryPath, target.memoryPath) == 0)
                #expect(
                    try differingPages("\(run.folder)/disk\(generation - 1)", "\(run.folder)/disk\(generation)") == 0)
                try await run.driver.destroy(source.handle)
                try await resume(target, run)
                source = target
            }
        }
    }

    @Test("after a broken and after a completed migration the source can continue, and migrate again")
    func aborted() async throws {
        try await MachineRun.with("churn") { run in
            let source = try await launch(1, run)
            try await resume(source, run)
            try await source.abortSending()
            for generation in Int64(2)...4 {
                let target = try await launch(generation, run)
                if generation == 2 {
                    await #expect(throws: CoveyError.self) { try await migrate(source, to: target, cutAtStop: true) }
                } else {
                    try await migrate(source, to: target)
                }
                try await run.driver.destroy(target.handle)
                try await source.abortSending()
                #expect(try await source.status() == "running")
            }
        }
    }
}
