internal import CoveyModel
internal import CoveySystem
package import CoveyVMM

/// Backup jobs with dirty bitmaps, started in one transaction. Source: QEMU, docs/interop/bitmaps.rst.
extension QEMUMachine: BackupVMM {
    /// Names the bitmaps, and begins the names of the jobs and their target nodes.
    private static let backup = "replica"
    /// Descriptor sets from here on are the targets'.
    private static let firstBackupSet: Int64 = 2000

    package func capture(_ serials: [String], in directory: String, isIncremental: Bool) async throws
        -> [any DiskCapture]
    {
        try await abortCapture()
        do {
            var (actions, captures): ([JSONValue], [Qcow2Capture]) = ([], [])
            for (index, serial) in serials.enumerated() {
                let (disk, target) = (try await disk(serial), "\(Self.backup)\(index)")
                let capture = Qcow2Capture(path: "\(directory)/\(index).qcow2", size: disk.size)
                try await addTarget(target, try await pool.run { try capture.create() }, index)
                captures.append(capture)
                actions += Self.actions(from: disk.node, hasBitmap: disk.hasBitmap, to: target, isIncremental)
            }
            try await client.execute("transaction", .object(["actions": .array(actions)]), within: .seconds(60))
            if let failure = try await awaitJobs().lazy.compactMap({ $0["error"]?.text }).first {
                throw CoveyError(.failure, "QEMU cannot copy a disk: \(failure)")
            }
            // Closing the targets flushes them.
            try await abortCapture()
            return captures
        } catch {
            // In a task of its own, since the caller's may have been cancelled.
            _ = await Task { try await self.abortCapture() }.result
            throw error
        }
    }

    package func abortCapture() async throws {
        for job in try await jobs() where job["status"]?.text != "concluded" {
            // One that has just ended refuses.
            _ = try? await client.execute("job-cancel", .object(["id": job["id"] ?? .null]))
        }
        for job in try await withDeadline(.seconds(60), "ending a disk copy", operation: { try await self.awaitJobs() })
        {
            try await client.execute("job-dismiss", .object(["id": job["id"] ?? .null]))
        }
        for node in try await list("query-named-block-nodes", .object(["flat": .bool(true)])) {
            guard let name = node["node-name"]?.text, name.hasPrefix(Self.backup) else { continue }
            try await client.execute("blockdev-del", .object(["node-name": .string(name)]), within: .seconds(60))
        }
        for set in try await list("query-fdsets").compactMap({ $0["fdset-id"]?.whole }) where set >= Self.firstBackupSet
        {
            // A set disappears by itself with its last user.
            _ = try? await client.execute("remove-fd", .object(["fdset-id": .integer(set)]))
        }
    }

    private static func actions(from node: String, hasBitmap: Bool, to target: String, _ isIncremental: Bool)
        -> [JSONValue]
    {
        var job: [String: JSONValue] = [
            "job-id": .string("\(target)-job"), "device": .string(node), "target": .string(target),
            "sync": .string(isIncremental ? "incremental" : "full"), "auto-dismiss": .bool(false),
        ]
        if isIncremental { job["bitmap"] = .string(backup) }
        let copy = JSONValue.object(["type": .string("blockdev-backup"), "data": .object(job)])
        let reset = JSONValue.object([
            "type": .string("block-dirty-bitmap-\(hasBitmap ? "clear" : "add")"),
            "data": .object(["node": .string(node), "name": .string(backup)]),
        ])
        return isIncremental ? [copy] : [reset, copy]
    }

    private func addTarget(_ name: String, _ file: SharedDescriptor, _ index: Int) async throws {
        let set = Self.firstBackupSet + Int64(index)
        try await client.execute("add-fd", .object(["fdset-id": .integer(set)]), passing: file)
        // The file is read at once and then removed, so it need not be durable.
        let cache = JSONValue.object(["no-flush": .bool(true)])
        try await client.execute(
            "blockdev-add",
            .object([
                "driver": .string("qcow2"), "node-name": .string(name), "cache": cache,
                "file": .object(["driver": .string("file"), "filename": .string("/dev/fdset/\(set)"), "cache": cache]),
            ]))
    }

    /// The node of the disk with a serial number.
    private func disk(_ serial: String) async throws -> (node: String, size: Int64, hasBitmap: Bool) {
        for device in try await list("query-block") {
            guard let path = device["qdev"]?.text, let medium = device["inserted"],
                let node = medium["node-name"]?.text,
                let size = medium["image"]?["virtual-size"]?.whole
            else { continue }
            let absolute = path.hasPrefix("/") ? path : "/machine/peripheral/\(path)"
            let found = try await client.execute(
                "qom-get", .object(["path": .string(absolute), "property": .string("serial")]))
            guard found.text == serial else { continue }
            guard case .array(let bitmaps)? = medium["dirty-bitmaps"] else { return (node, size, false) }
            return (node, size, bitmaps.contains { $0["name"]?.text == Self.backup })
        }
        throw CoveyError(.notFound, "the VM has no disk \(serial)")
    }

    /// Polls, because a daemon that adopts a VM has missed the events. Errors: ``ErrorCode/deadline`` on a stall.
    private func awaitJobs() async throws -> [JSONValue] {
        try await withStallLimit(.seconds(300), "the copy of a disk") { progressed in
            var last: [JSONValue] = []
            while true {
                let jobs = try await self.jobs()
                if jobs.allSatisfy({ $0["status"]?.text == "concluded" }) { return jobs }
                if jobs != last { progressed() }
                last = jobs
                try await Task.sleep(for: .milliseconds(50))
            }
        }
    }

    private func jobs() async throws -> [JSONValue] {
        try await list("query-jobs").filter { $0["id"]?.text?.hasPrefix(Self.backup) == true }
    }

    private func list(_ command: String, _ arguments: JSONValue? = nil) async throws -> [JSONValue] {
        if case .array(let items) = try await client.execute(command, arguments) { items } else { [] }
    }
}
