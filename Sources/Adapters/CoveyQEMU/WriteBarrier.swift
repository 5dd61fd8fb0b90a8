internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// Makes a read-only disk look writable to the guest, while the host still refuses every write.
///
/// A guest learns only once whether a disk is read-only. The barrier is an empty qcow2 overlay in a file that cannot grow,
/// so reads pass through it and writes fail.
struct WriteBarrier {
    static let suffix = "-barrier"

    /// The disk's node.
    let disk: String

    var node: String { disk + Self.suffix }
    private var fileNode: String { "\(node)-data" }

    /// The overlay for a raw file. Blocks.
    static func makeFile(over path: String) throws -> FileDescriptor {
        let image = Qcow2Capture(path: path, size: try FileFacts(path).size)
        let file = FileDescriptor(
            owning: try check("memfd_create", path) { covey_guest_memory("covey-barrier", image.emptySize) })
        try image.format(file.raw)
        return file
    }

    /// The options of its nodes, the lower one first.
    func nodes(inSet set: Int64) -> [[String: String]] {
        [
            ["driver": "file", "node-name": fileNode, "filename": "/dev/fdset/\(set)"],
            ["driver": "qcow2", "node-name": node, "file": fileNode, "backing": disk],
        ]
    }

    /// Puts the device on the disk's own node, opened for writing. The guest's CPUs must be running.
    func remove(from machine: QEMUMachine, path: String) async throws {
        let client = machine.client
        let nodes = try await client.list("query-named-block-nodes", .fields(["flat": true]))
        func set(of name: String) -> Int64? {
            nodes.first { $0["node-name"]?.text == name }?["file"]?.text.flatMap {
                Int64($0.trimmingPrefix("/dev/fdset/"))
            }
        }
        guard let diskSet = set(of: "\(disk)-file"), let ownSet = set(of: fileNode) else {
            throw CoveyError(.conflict, "the VM has the disk \(path) read-only")
        }
        let file = try await machine.pool.run { SharedDescriptor(try VMMFiles.open(path, "disk", .readWrite)) }
        let added = try await client.execute("add-fd", .fields(["fdset-id": diskSet]), passing: file)["fd"]?.whole
        let writable = DiskPlan(path: path, format: .raw, readOnly: false, serial: "")
        try await client.execute(
            "blockdev-reopen", .object(["options": .array(QEMUMachine.nodes(writable, disk, diskSet))]),
            within: .seconds(60))
        // The older descriptors hold locks that keep out every writer. QEMU closes them only while its guest runs.
        for entry in try await client.list("query-fdsets") where entry["fdset-id"]?.whole == diskSet {
            for number in (entry["fds"]?.elements ?? []).compactMap({ $0["fd"]?.whole }) where number != added {
                try await client.execute("remove-fd", .fields(["fdset-id": diskSet, "fd": number]))
            }
        }
        // QEMU 7.2 aborts if the device has that node already.
        try await client.execute(
            "qom-set", .fields(["path": QEMUCommandLine.backend(disk), "property": "drive", "value": disk]))
        for name in [node, fileNode] { try await client.execute("blockdev-del", .fields(["node-name": name])) }
        try await client.removeDescriptorSets(in: ownSet...ownSet)
    }
}
