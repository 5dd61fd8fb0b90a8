internal import CoveyModel
internal import CoveySystem
package import CoveyVMM

/// Pre-copy of the memory, with the disks mirrored over NBD. Source: QEMU, docs/interop/live-block-operations.rst.
extension QEMUMachine: MigratingVMM {
    /// The pause that QEMU aims at, in milliseconds. It doubles for as long as the guest writes faster than it is copied.
    private static let downtime: Int64 = 30
    private static let patience = Duration.seconds(2)

    private var mirrors: BlockJobs { BlockJobs(client: client, prefix: "mirror") }

    package func writableDisks() async throws -> [String: Int64] {
        try await client.disks().filter(\.isWritable).reduce(into: [:]) { $0[$1.serial] = $1.size }
    }

    package func beginSending(_ serials: [String]) async throws -> LiveTransfer {
        let (disks, memory) = (try await client.disks(serials), try await guestMemory())
        // QEMU reads every page, which allocates those that the guest has never used.
        try await pool.run {
            try MemoryLeft.check(
                for: ByteCount(Int64(memory.size) - (try FileFacts(descriptor: memory.file.raw).allocated)))
        }
        try await limits.moveToDevices()
        var channels = [try await channel("memory")]
        for index in disks.indices { channels.append(try await channel(mirrors.target(index))) }
        return LiveTransfer(channels: channels) { [self] report in
            for (index, disk) in disks.enumerated() { try await mirror(disk, index) }
            try await mirrors.wait(for: "ready") { report(.disks(done: $0, total: $1)) }
            do { try await copyMemory(report) } catch let error as CoveyError where error.code == .failure {
                // QEMU gives no reason if the flush before the last pass has failed.
                try await DiskFlush(client: client).guestDisks()
                throw error
            }
            report(.stopped(at: client.stoppedAt ?? .now))
            // Cancelling a mirror that is ready completes it, and syncs its target.
            for index in disks.indices {
                try await client.execute("block-job-cancel", .object(["device": .string(mirrors.job(index))]))
            }
            try await withDeadline(.seconds(30), "sending the VM's last changes") { [self] in
                try await mirrors.wait(for: "concluded")
                try await client.execute("migrate-continue", .object(["state": .string("pre-switchover")]))
                try await client.awaitMigration()
            }
        }
    }

    package func abortSending() async throws {
        try await client.execute("migrate_cancel")
        try await withWorkDeadline(.seconds(60), "ending a migration") { [client] in
            try await client.wait { () async throws -> Void? in
                let status = try await client.execute("query-migrate")["status"]?.text
                return [nil, "none", "completed", "failed", "cancelled"].contains(status) ? () : nil
            }
        }
        try await mirrors.remove()
        // QEMU reports the end of a migration just before it leaves this state.
        let state = try await withWorkDeadline(.seconds(60), "ending a migration") { [self] in
            try await client.wait { try await status().flatMap { $0 == "finish-migrate" ? nil : $0 } }
        }
        if state == "postmigrate" { try await resume() }
    }

    package func beginReceiving(_ serials: [String]) async throws -> LiveTransfer {
        let path = "\(parentFolder(handle.controlSocket))/disks"
        let listener = try await pool.run { SharedDescriptor(try listenUnix(path)) }
        try await client.execute("getfd", .object(["fdname": .string("disks")]), passing: listener)
        try await client.execute(
            "nbd-server-start",
            .object(["addr": .object(["type": .string("fd"), "data": .object(["str": .string("disks")])])]))
        var channels = [try await channel("memory")]
        for disk in try await client.disks(serials) {
            try await client.execute(
                "block-export-add",
                .object([
                    "type": .string("nbd"), "id": .string("export-\(disk.node)"), "node-name": .string(disk.node),
                    "name": .string(disk.serial), "writable": .bool(true),
                ]))
            channels.append(try await ByteStream.connect(to: path, reactor: reactor))
        }
        try await pool.run { try removeFile(path) }
        // The guest's devices get the disks only when it resumes, and the exports are gone.
        try await client.setCapabilities(["events", "late-block-activate"], to: true)
        try await client.execute("migrate-incoming", .object(["uri": .string("fd:memory")]))
        return LiveTransfer(channels: channels) { [self] _ in
            try await withDeadline(.seconds(30), "loading the VM's last changes") { [self] in
                try await client.awaitMigration()
            }
            try await client.execute("nbd-server-stop")
        }
    }

    /// Gives QEMU one end of a new connection under a name, and returns the other.
    private func channel(_ name: String) async throws -> ByteStream {
        var pair = try socketPair()
        let (ours, theirs) = (try ByteStream(pair.takeFirst(), reactor: reactor), SharedDescriptor(pair.takeSecond()))
        try await client.execute("getfd", .object(["fdname": .string(name)]), passing: theirs)
        return ours
    }

    private func mirror(_ disk: GuestDisk, _ index: Int) async throws {
        let target = JSONValue.string(mirrors.target(index))
        try await client.execute(
            "blockdev-add",
            .object([
                "driver": .string("nbd"), "node-name": target, "export": .string(disk.serial),
                "server": .object(["type": .string("fd"), "str": target]), "discard": .string("unmap"),
            ]), within: .seconds(30))
        // Writes wait for the target, so that the copy converges.
        try await client.execute(
            "blockdev-mirror",
            .object([
                "job-id": .string(mirrors.job(index)), "device": .string(disk.node), "target": target,
                "sync": .string("full"), "copy-mode": .string("write-blocking"), "auto-dismiss": .bool(false),
            ]))
    }

    /// Returns once QEMU has stopped the vCPUs for the last pass.
    private func copyMemory(_ report: @escaping @Sendable (LiveTransfer.Progress) -> Void) async throws {
        try await client.setCapabilities(["events", "pause-before-switchover"], to: true)
        try await allowDowntime(Self.downtime)
        try await client.execute("migrate", .object(["uri": .string("fd:memory")]))
        try await withStallLimit(.seconds(60), "the copy of the VM's memory") { [self] progressed in
            var (allowed, raiseAt, sent) = (Self.downtime, ContinuousClock.now + Self.patience, Int64(0))
            try await client.wait { () async throws -> Void? in
                let state = try await client.migration()
                if state["status"]?.text == "pre-switchover" { return () }
                guard let ram = state["ram"], let total = ram["total"]?.whole, let left = ram["remaining"]?.whole,
                    (0...max(total, 0)).contains(left)
                else { return nil }
                report(.memory(done: total - max(left, 1), total: total))
                if let transferred = ram["transferred"]?.whole, transferred != sent {
                    sent = transferred
                    progressed()
                }
                if ram["dirty-sync-count"]?.whole ?? 0 < 2 {
                    raiseAt = .now + Self.patience
                } else if .now >= raiseAt {
                    (allowed, raiseAt) = (min(allowed * 2, 2_000_000), .now + Self.patience)
                    try await allowDowntime(allowed)
                }
                return nil
            }
        }
    }

    private func allowDowntime(_ milliseconds: Int64) async throws {
        try await client.execute(
            "migrate-set-parameters",
            .object(["downtime-limit": .integer(milliseconds), "max-bandwidth": .integer(1 << 40)]))
    }
}
