internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// The block jobs of one purpose, with their target nodes. Source: QEMU, qapi/job.json.
struct BlockJobs: Sendable {
    let client: QMPClient
    /// Begins the names of the jobs and the nodes.
    let prefix: String

    func target(_ index: Int) -> String { "\(prefix)\(index)" }

    func job(_ index: Int) -> String { "\(target(index))-job" }

    /// What a backup job copies.
    enum Extent {
        case all
        /// What a dirty bitmap has marked.
        case changes(bitmap: String)
        /// The old content of what the guest overwrites. Such a job runs until it is cancelled.
        case overwritten
    }

    /// A backup of a disk to a target node, as an action of a transaction.
    ///
    /// QEMU puts a filter node on top of the disk while the job runs. Its name tells the disk's node.
    func backup(of disk: GuestDisk, _ index: Int, _ extent: Extent) -> JSONValue {
        var options: [String: JSONValue] = [
            "job-id": .string(job(index)), "device": .string(disk.node), "target": .string(target(index)),
            "auto-dismiss": .bool(false),
            "filter-node-name": .string("\(disk.node)\(GuestDisk.filterSeparator)\(prefix)"),
        ]
        switch extent {
        case .all: options["sync"] = .string("full")
        case .overwritten: options["sync"] = .string("none")
        case .changes(let bitmap):
            options["sync"] = .string("incremental")
            options["bitmap"] = .string(bitmap)
        }
        return .object(["type": .string("blockdev-backup"), "data": .object(options)])
    }

    func list() async throws -> [JSONValue] {
        try await client.list("query-jobs").filter { $0["id"]?.text?.hasPrefix(prefix) == true }
    }

    /// Errors: ``ErrorCode/failure`` if a job has failed.
    private static func check(_ jobs: [JSONValue]) throws {
        guard let failure = jobs.lazy.compactMap({ $0["error"]?.text }).first else { return }
        throw CoveyError(.failure, "QEMU cannot copy a disk: \(failure)")
    }

    /// Waits until every job has a status. Errors: a job's; ``ErrorCode/deadline`` on a stall.
    func wait(for status: String, report: @escaping @Sendable (Int64, Int64) -> Void = { _, _ in }) async throws {
        try await withStallLimit(.seconds(300), "the copy of a disk") { progressed in
            var last: [JSONValue] = []
            try await client.wait { () async throws -> Void? in
                let jobs = try await list()
                try Self.check(jobs)
                func sum(_ field: String) -> Int64 { jobs.reduce(0) { $0 &+ ($1[field]?.whole ?? 0) } }
                report(sum("current-progress"), sum("total-progress"))
                if jobs != last { progressed() }
                last = jobs
                return jobs.allSatisfy { $0["status"]?.text == status } ? () : nil
            }
        }
    }

    /// Cancels the jobs, and removes them. Idempotent.
    func cancel() async throws {
        for job in try await list() where job["status"]?.text != "concluded" {
            // One that has just ended refuses.
            _ = try? await client.execute("job-cancel", .object(["id": job["id"] ?? .null]))
        }
        let ended = try await withWorkDeadline(.seconds(60), "ending a disk copy") {
            try await client.wait { () async throws -> [JSONValue]? in
                let jobs = try await list()
                return jobs.allSatisfy { $0["status"]?.text == "concluded" } ? jobs : nil
            }
        }
        for job in ended { try await client.execute("job-dismiss", .object(["id": job["id"] ?? .null])) }
    }

    /// Cancels the jobs, and removes them and their nodes. Idempotent.
    func remove() async throws {
        try await cancel()
        for node in try await client.list("query-named-block-nodes", .object(["flat": .bool(true)])) {
            guard let name = node["node-name"]?.text, name.hasPrefix(prefix) else { continue }
            try await client.execute("blockdev-del", .object(["node-name": .string(name)]), within: .seconds(60))
        }
    }
}

/// A disk of the guest, as QEMU reports it.
struct GuestDisk: Sendable {
    /// Follows the disk's node in the name of a backup job's filter.
    fileprivate static let filterSeparator: Character = "."

    let serial: String
    let node: String
    let size: Int64
    let isWritable: Bool
    let bitmaps: [String]
}

extension QMPClient {
    func disks() async throws -> [GuestDisk] {
        var disks: [GuestDisk] = []
        let nodes = try await list("query-named-block-nodes", .object(["flat": .bool(true)]))
        for device in try await list("query-block") {
            guard let path = device["qdev"]?.text, let medium = device["inserted"],
                let top = medium["node-name"]?.text, let size = medium["image"]?["virtual-size"]?.whole,
                !top.hasPrefix(QEMUMemberDevices.closedNode)
            else { continue }
            let absolute = path.hasPrefix("/") ? path : "/machine/peripheral/\(path)"
            let serial = try await execute(
                "qom-get", .object(["path": .string(absolute), "property": .string("serial")]))
            let hasBarrier = top.hasSuffix(WriteBarrier.suffix)
            let below = top.dropLast(hasBarrier ? WriteBarrier.suffix.count : 0)
            let node = String(below.prefix { $0 != GuestDisk.filterSeparator })
            let facts = nodes.first { $0["node-name"]?.text == node }
            var bitmaps: [String] = []
            if case .array(let all)? = facts?["dirty-bitmaps"] { bitmaps = all.compactMap { $0["name"]?.text } }
            disks.append(
                GuestDisk(
                    serial: serial.text ?? "", node: node, size: size,
                    isWritable: medium["ro"] != .bool(true) && !hasBarrier,
                    bitmaps: bitmaps))
        }
        return disks
    }

    /// Closes the descriptor sets in a range. A set that a node still uses disappears with that.
    func removeDescriptorSets(in range: some RangeExpression<Int64> & Sendable) async throws {
        for set in try await list("query-fdsets").compactMap({ $0["fdset-id"]?.whole }) where range.contains(set) {
            // It may have disappeared since it was listed.
            _ = try? await execute("remove-fd", .object(["fdset-id": .integer(set)]))
        }
    }

    /// The disks with these serial numbers, in their order. Errors: ``ErrorCode/notFound``.
    func disks(_ serials: [String]) async throws -> [GuestDisk] {
        let all = try await disks()
        return try serials.map { serial in
            guard let disk = all.first(where: { $0.serial == serial }) else {
                throw CoveyError(.notFound, "the VM has no disk \(serial)")
            }
            return disk
        }
    }
}
