import CoveyModel
import CoveySystem
import CoveyVMM
import Glibc
import Testing

@testable import CoveyQEMU

@Suite("Live migration between real QEMUs", .serialized)
struct QEMUMigrationTests {
    private func resume(_ vmm: QEMUMachine, _ run: MachineRun) async throws {
        try await vmm.resume()
        try await run.supervisor.console(vmm.handle.processName).wait(for: "covey: wrote")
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
            var source = try await run.launch(generation: 1)
            try await resume(source, run)
            for generation in 2...(getenv("COVEY_SOAK") == nil ? 4 : 91) as ClosedRange<Int64> {
                let target = try await run.launch(generation: generation)
                try await run.migrate(source, to: target)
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
            let source = try await run.launch(generation: 1)
            try await resume(source, run)
            try await source.abortSending()
            for generation in Int64(2)...4 {
                let target = try await run.launch(generation: generation)
                if generation == 2 {
                    await #expect(throws: CoveyError.self) {
                        try await run.migrate(source, to: target, cutAtStop: true)
                    }
                } else {
                    try await run.migrate(source, to: target)
                }
                try await run.driver.destroy(target.handle)
                try await source.abortSending()
                #expect(try await source.status() == "running")
            }
        }
    }
}
