internal import CoveyModel
package import CoveyStorage
internal import CoveySystem
internal import Glibc

/// Merges layers of root disks by `qemu-img`, behind whoever else wants the processor or the disk.
package struct QEMULayerMerger: LayerMerger {
    /// What it writes in a second at most.
    private static let rate = ByteCount.mebibytes(64)
    private let pool = BlockingPool("covey-merge")

    /// A merger; nothing is touched.
    package init() {}

    package func merge(
        _ layers: [String], over below: String, _ format: RootDisk.Format, into made: String
    ) async throws {
        // What is merged lies below a disk that may be written to; nothing is written to this one.
        let top = "\(made).top"
        do {
            let (size, bytes) = try await pool.run { @Sendable () throws -> (ByteCount, Int64) in
                for file in [made, top] { try removeFile(file) }
                let bytes = try requireRoom(forCopyOf: layers, in: parentFolder(made), "merging layers of a root disk")
                return (try Self.size(layers), bytes)
            }
            // QEMU from 10.1 on writes no zeros where the target reads as zeros by itself, and there the layer below would be
            // seen later. So what is made stands on a disk of unknown content meanwhile.
            let unknown =
                "json:{\"driver\":\"raw\",\"file\":{\"driver\":\"null-co\",\"read-zeroes\":false,"
                + "\"size\":\(size.bytes)}}"
            for file in [["-b", unknown, "-F", "raw", made], [top]] {
                try await Tool.qemuImage.run(
                    ["create", "-q", "-f", "qcow2"] + file + ["\(size.bytes)"], limit: .seconds(60))
            }
            // How each layer lies is said here, and by no file.
            let target = layers.count
            var chain = "{\"driver\":\"qcow2\",\"file\":\(UploadedImage.node(target))}"
            for index in Array(layers.indices.reversed()) + [target + 1] {
                chain = "{\"driver\":\"qcow2\",\"file\":\(UploadedImage.node(index)),\"backing\":\(chain)}"
            }
            try await Tool.qemuImage.runConfined(
                [
                    "commit", "-q", "-d", "-r", "\(Self.rate.bytes)", "-b", Tool.confinedPath(target), "json:\(chain)",
                ], reading: layers, writing: [made, top], isIdle: true,
                limit: .seconds(600 + bytes / ByteCount.mebibytes(4).bytes), pool: pool)
            try await Tool.qemuImage.runConfined(
                [
                    "rebase", "-q", "-u", "-f", "qcow2", "-b", below, "-F", format.rawValue, Tool.confinedPath(0),
                ], reading: [], writing: [made], limit: .seconds(60), pool: pool)
            try await pool.run { @Sendable () throws in
                let file = try openFile(made, [.readWrite, .noFollow])
                try check("fsync", made) { fsync(file.raw) }
                try removeFile(top)
            }
        } catch {
            let explained = FreeSpace.explain(error, in: parentFolder(made), doing: "merging layers of a root disk")
            try await pool.run { @Sendable () throws in for file in [made, top] { try removeFile(file) } }
            throw explained
        }
    }

    /// The size of the disk that the newest layer is: disks only grow. Errors: ``ErrorCode/corrupt`` where one names a file of
    /// this host, as what ran as the machine could have written there.
    private static func size(_ layers: [String]) throws -> ByteCount {
        let headers = try layers.map { layer in
            let file = try openFile(layer, [.readOnly, .noFollow])
            let head = try readSome(file.raw, limit: 4096) ?? []
            return try head.withUnsafeBytes { try Qcow2Header($0, subject: layer) }
        }
        guard let newest = headers.first, !headers.contains(where: { $0.hasDataFile || $0.isEncrypted }) else {
            throw CoveyError(.corrupt, "the layers of a root disk are damaged: \(layers.joined(separator: ", "))")
        }
        return newest.size
    }
}
