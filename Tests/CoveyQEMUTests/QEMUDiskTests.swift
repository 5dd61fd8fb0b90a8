import CoveyModel
import CoveySystem
import CoveyVMM
import Glibc
import Testing

@testable import CoveyQEMU

/// No guest has to boot: the tests write to the disks themselves.
@Suite("Limits and flushes of real QEMUs' disks", .serialized, .timeLimit(.minutes(10)))
struct QEMUDiskTests {
    enum Copy: CaseIterable { case migration, replication }
    enum Save: CaseIterable { case suspend, snapshot, fork, migration }

    /// Launches QEMU with the throttle node that release 0.2.0 gave to a limited disk.
    private func releasedDriver(_ run: MachineRun) throws -> QEMUDriver {
        let script = """
            #!/bin/bash
            exec /usr/bin/qemu-system-x86_64 "${@/node-name=disk0,/node-name=disk0-image,}" \\
            -object throttle-group,id=disk0-limit,x-bps-total=1,x-iops-total=2 \\
            -blockdev driver=throttle,node-name=disk0,throttle-group=disk0-limit,file=disk0-image,discard=unmap
            """
        let path = "\(run.folder)/qemu"
        try writeFileAtomically(path, Array(script.utf8), mode: 0o755)
        return QEMUDriver(reactor: run.reactor, supervisor: run.supervisor, binary: path)
    }

    private func rates(_ vmm: QEMUMachine) async throws -> [Int64?] {
        let device = try await vmm.client.list("query-block").first?["inserted"]
        return [device?["bps"]?.whole, device?["iops"]?.whole]
    }

    /// At a byte a second, a copy that was limited would never end.
    @Test(
        "a disk's limit applies to the guest before and after a copy, and not to the copy", arguments: Copy.allCases,
        [false, true])
    func unlimitedCopy(_ copy: Copy, isReleased: Bool) async throws {
        try await MachineRun.with("idle") { run in
            let limit = TrafficLimit(bytesPerSecond: 1, operationsPerSecond: 2)
            run.plan.diskLimit = isReleased ? nil : limit
            let source = try await run.launch(generation: 1, on: isReleased ? releasedDriver(run) : nil)
            let data = [UInt8](repeating: 7, count: 4 << 20)
            let file = try openFile("\(run.folder)/disk1", .writeOnly)
            try writeAll(file.raw, data)
            switch copy {
            case .migration:
                run.plan.diskLimit = limit
                let target = try await run.launch(generation: 2)
                try await run.migrate(source, to: target)
                #expect(try runTool(["cmp", "\(run.folder)/disk1", "\(run.folder)/disk2"]) == 0)
                #expect(try await rates(target) == [1, 2])
                try await source.abortSending()
            case .replication:
                var copied = 0
                for capture in try await source.capture(["data"], in: run.folder, isIncremental: false) {
                    try await capture.read(on: source.pool) { _, _, bytes in copied += bytes?.count ?? 0 }
                }
                #expect(copied == data.count)
            }
            #expect(try await rates(source) == [1, 2])
            try await source.limit(disk: 0, to: nil)
            #expect(try await rates(source) == [0, 0])
        }
    }

    @Test("a copy is sparse and complete, and replication beside it misses no write")
    func copyBesideReplication() async throws {
        try await MachineRun.with("idle") { run in
            let vmm = try await run.launch(generation: 1)
            try await vmm.resume()
            @Sendable func write(_ command: String) async throws {
                try await vmm.client.execute(
                    "human-monitor-command", .fields(["command-line": "qemu-io -d disk0-device \"write \(command)\""]))
            }
            func changes(isIncremental: Bool = true) async throws -> [Int64] {
                var offsets: [Int64] = []
                for capture in try await vmm.capture(["data"], in: run.folder, isIncremental: isIncremental) {
                    try await capture.read(on: vmm.pool) { offset, _, bytes in
                        if bytes != nil { offsets.append(offset) }
                    }
                }
                return offsets
            }
            try await write("-P 7 1M 64k")
            try await write("-P 0 2M 1M")
            _ = try await changes(isIncremental: false)

            // A job that never ends stands for a copy in progress.
            let jobs = BlockJobs(client: vmm.client, prefix: "copy")
            let disk = try #require(try await vmm.client.disks(["data"]).first)
            try await vmm.client.execute(
                "blockdev-add", .fields(["driver": "null-co", "node-name": jobs.target(0), "size": disk.size]))
            try await vmm.client.execute(
                "blockdev-backup", jobs.backup(of: disk, 0, .overwritten)["data"])
            try await write("-P 8 0 64k")
            #expect(try await changes() == [0])

            let path = "\(run.folder)/copy"
            try await write("-P 9 3M 64k")
            try await vmm.copy([DiskCopy(serial: "data", to: path)], pause: nil) { _, _ in }
            #expect(try runTool(["cmp", "\(run.folder)/disk1", path]) == 0)
            #expect(try FileFacts(path).allocated < 512 << 10)
            #expect(try await changes() == [3 << 20])
            #expect(try await vmm.client.list("query-jobs").isEmpty)
        }
    }

    @Test("the copy of a raw disk lacks what is written, zeroed or discarded while it is read")
    func copyDuringWrites() async throws {
        try await MachineRun.with("idle") { run in
            let vmm = try await run.launch(generation: 1)
            try await vmm.resume()
            @Sendable func perform(_ commands: [String]) async throws {
                for command in commands {
                    try await vmm.client.execute(
                        "human-monitor-command", .fields(["command-line": "qemu-io -d disk0-device \"\(command)\""]))
                }
            }
            try await perform(["write -P 1 0 64k", "write -P 2 2M 256k"])
            let disk = "\(run.folder)/disk1"
            let before = try readFile(disk)
            let copy = DiskCopy(serial: "data", rawFile: disk, to: "\(run.folder)/copy")
            let started = try await vmm.startCopy([copy])
            try await perform(["write -P 3 2M 4k", "write -z 2112k 64k", "discard 2176k 64k", "write -P 4 3M 8k"])
            try await vmm.finishCopy(started) { _, _ in }
            let isUnchanged = try [copy.path, disk].map { try readFile($0) == before }
            #expect(isUnchanged == [true, false])
            #expect(try FileFacts(copy.path).allocated < 1 << 20)
            #expect(try await vmm.client.list("query-jobs").isEmpty)
        }
    }

    @Test("a VM whose disk cannot be flushed is not saved or migrated, and continues", arguments: Save.allCases)
    func failedFlush(_ save: Save) async throws {
        try await MachineRun.with("idle") { run in
            let vmm = try await run.launch(generation: 1, format: .qcow2)
            try await vmm.resume()
            // The new cluster's table entry stays in QEMU's cache, and then lies beyond the limit on the file's size.
            try await vmm.client.execute(
                "human-monitor-command", ["command-line": #"qemu-io -d disk0-device "write -P 7 0 64k""#])
            try limitFileSize(of: vmm, to: "131072")
            let error = await expectError(.failure) { try await perform(save, of: vmm, run) }
            #expect(error?.message.hasPrefix("the VM's disks cannot be flushed") == true, "\(error as Any)")
            #expect(error?.remedy != nil)
            if save == .migration { try await vmm.abortSending() } else { try await vmm.resume() }
            #expect(try await vmm.status() == "running")

            try limitFileSize(of: vmm, to: "unlimited")
            try await perform(.suspend, of: vmm, run)
            var written: [UInt8] = []
            try await Qcow2Capture(path: "\(run.folder)/disk1", size: 64 << 20).read(on: vmm.pool) { _, _, bytes in
                written += bytes ?? []
            }
            #expect(written == [UInt8](repeating: 7, count: 64 << 10))
        }
    }

    /// As the VMM's own user, which needs no capability.
    private func limitFileSize(of vmm: QEMUMachine, to bytes: String) throws {
        let user = ["setpriv", "--reuid=\(MachineRun.user)", "--regid=\(MachineRun.user)", "--clear-groups"]
        try #require(try runTool(user + ["prlimit", "--pid=\(vmm.handle.process.pid)", "--fsize=\(bytes):"]) == 0)
    }

    private func perform(_ save: Save, of vmm: QEMUMachine, _ run: MachineRun) async throws {
        func file(_ name: String) throws -> SharedDescriptor {
            SharedDescriptor(try openFile("\(run.folder)/\(name)", [.readWrite, .create, .truncate]))
        }
        let limit = Duration.seconds(120)
        switch save {
        case .suspend: try await vmm.save(to: file("state"), within: limit)
        case .snapshot: _ = try await vmm.save(to: file("state"), devices: file("devices"), within: limit)
        case .fork: _ = try await vmm.becomeTemplate(devices: file("devices"), within: limit) {}
        case .migration: try await run.migrate(vmm, to: run.launch(generation: 2))
        }
    }
}
