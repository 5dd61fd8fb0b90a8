import CoveyModel
import CoveySystem
import CoveyVMM
import Glibc
import Testing

@testable import CoveyQEMU

extension MachineRun {
    /// Launches a run with a directory and a disk of its own. All but the first await a migration.
    func launch(generation: Int64, format: DiskPlan.Format = .raw, on other: QEMUDriver? = nil) async throws
        -> QEMUMachine
    {
        var plan = plan
        plan.runGeneration = generation
        plan.runFolder = "\(folder)/\(generation)"
        try makeFolder(plan.runFolder)
        let disk = "\(folder)/disk\(generation)"
        if format == .qcow2 {
            _ = try Qcow2Capture(path: disk, size: 64 << 20).create()
        } else {
            try writeFileAtomically(disk, [])
            #expect(truncate(disk, 64 << 20) == 0)
        }
        plan.disks = [DiskPlan(path: disk, format: format, readOnly: false, serial: "data")]
        plan.memoryPadding = MachineShape(MachineSpec(image: ""), slots: 0).memoryPadding(under: .tcg)
        plan.awaitsMigration = generation > 1
        return try #require(try await (other ?? driver).launch(plan) as? QEMUMachine)
    }

    func migrate(_ source: QEMUMachine, to target: QEMUMachine, cutAtStop: Bool = false) async throws {
        #expect(try await source.writableDisks() == ["data": 64 << 20])
        let sending = try await source.beginSending(["data"])
        let receiving = try await target.beginReceiving(["data"])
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
}
