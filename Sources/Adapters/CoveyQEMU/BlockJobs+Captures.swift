internal import CoveyModel
internal import CoveyVMM

/// Target nodes on the files of ``Qcow2Capture``.
extension BlockJobs {
    /// A target is read at once and then removed, so it need not be durable.
    static let targetCache = JSONValue.object(["no-flush": .bool(true)])

    /// Passes a file to QEMU in a descriptor set. Returns the options of a node on it.
    func pass(_ file: SharedDescriptor, inSet set: Int64, as node: String) async throws -> JSONValue {
        try await client.execute("add-fd", .object(["fdset-id": .integer(set)]), passing: file)
        return .fields([
            "driver": "file", "node-name": node, "filename": "/dev/fdset/\(set)", "cache": Self.targetCache,
        ])
    }

    func addCapture(_ file: SharedDescriptor, _ index: Int, inSet set: Int64) async throws {
        let node = try await pass(file, inSet: set, as: fileNode(index))
        try await client.execute("blockdev-add", targetOptions(index, file: node))
    }

    /// Makes QEMU write the tables of captures whose jobs have ended. Errors: ``ErrorCode/failure``.
    func flushCaptures(_ indices: [Int]) async throws {
        let targets = indices.map { targetOptions($0, file: .string(fileNode($0))) }
        try await DiskFlush(client: client).reopen(targets, "the copies of the VM's disks")
    }

    /// It is removed with its target, so its name must not have the jobs' prefix.
    func fileNode(_ index: Int) -> String { "file-\(target(index))" }

    private func targetOptions(_ index: Int, file: JSONValue) -> JSONValue {
        .fields(["driver": "qcow2", "node-name": target(index), "cache": Self.targetCache, "file": file])
    }
}
