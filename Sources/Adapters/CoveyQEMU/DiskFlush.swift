internal import CoveyModel

/// Flushes disks, and reports a failure.
///
/// QMP has no command for that, and `stop` and `blockdev-del` discard the result of their own flush. Reopening a node with
/// unchanged options flushes it, and fails if that does. An earlier failure is not missed: metadata that was not written
/// stays dirty, and after a failed `fdatasync` every flush of the file fails.
/// Source: QEMU, block.c (`bdrv_reopen_multiple`), block/file-posix.c (`page_cache_inconsistent`).
struct DiskFlush: Sendable {
    /// Ends the name of an image below a throttle node; see ``DiskLimits``.
    private static let imageSuffix = "-image"

    let client: QMPClient

    /// Flushes all disks that the guest can write to. Errors: ``ErrorCode/failure``.
    func guestDisks() async throws {
        let nodes = try await client.list("query-named-block-nodes", .object(["flat": .bool(true)]))
        let names = Set(nodes.compactMap { $0["node-name"]?.text })
        try await reopen(nodes.compactMap { Self.options(of: $0, among: names) }, "the VM's disks")
    }

    /// Flushes nodes, given all the options that they were opened with. Errors: ``ErrorCode/failure``.
    func reopen(_ nodes: [JSONValue], _ what: String) async throws {
        guard !nodes.isEmpty else { return }
        do {
            try await client.execute("blockdev-reopen", .object(["options": .array(nodes)]), within: .seconds(60))
        } catch let error as CoveyError where error.code == .failure {
            throw CoveyError(
                .failure, "\(what) cannot be flushed: \(error.message)",
                remedy: "check the host's disk for free space and I/O errors, and try again")
        }
    }

    /// The options that the command line or a hot plug gave to a writable image; nil for any other node.
    private static func options(of node: JSONValue, among names: Set<String>) -> JSONValue? {
        guard let name = node["node-name"]?.text, let driver = node["drv"]?.text, ["raw", "qcow2"].contains(driver),
            node["ro"] == .bool(false)
        else { return nil }
        let disk = name.hasSuffix(imageSuffix) ? String(name.dropLast(imageSuffix.count)) : name
        guard names.contains("\(disk)-file") else { return nil }
        var options: [String: JSONValue] = [
            "driver": .string(driver), "node-name": .string(name), "file": .string("\(disk)-file"),
            "discard": .string("unmap"),
        ]
        options["backing"] = ["\(disk)-layer0", "\(disk)-below"].first(where: names.contains).map(JSONValue.string)
        return .object(options)
    }
}
