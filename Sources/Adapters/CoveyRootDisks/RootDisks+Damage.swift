internal import CoveyModel
package import CoveyStorage
internal import CoveySystem

/// Finds damaged disks, so that nothing sound is deleted or replaced because of them.
extension RootDisks {
    package func referencedLayers(at path: String, in directory: String) async throws -> Set<String> {
        try await layered.pool.run { @Sendable () throws -> Set<String> in
            let stack = try LayeredDisks.stack(path)
            var files = Set((stack?.layers ?? []).map { fileName($0.path) })
            // A header is no authority on what to open, but it is reason enough to keep a file.
            var unread: [String] = []
            if let stack {
                unread = [stack.own] + stack.layers.filter { $0.format == .qcow2 }.map(\.path)
            } else if present(path) == nil {
                unread = try LayeredDisks.overlays(of: path)
            }
            while let overlay = unread.popLast() {
                guard let name = try backingName(of: overlay), files.insert(name).inserted else { continue }
                if name.hasSuffix(".qcow2") { unread.append("\(directory)/\(name)") }
            }
            return Set(files.filter { fileExists("\(directory)/\($0)") }.map { String($0.prefix { $0 != "." }) })
        }
    }

    package func verify(at path: String, over image: StoredImage) async throws {
        try await layered.pool.run { @Sendable () throws in
            if let stack = try LayeredDisks.stack(path) {
                for layer in [LayeredDisks.Layer(path: stack.own, format: .qcow2)] + stack.layers {
                    try DiskFile(layer.path).checkLength(as: layer.format)
                }
                return try stack.checkIsWhole(over: image, list: LayeredDisks.list(path))
            }
            switch present(path) {
            case nil: throw CoveyError(.corrupt, "the disk \(path) is missing")
            case .qcow2: try DiskFile(OverlayDisks.file(path)).checkLength(as: .qcow2)
            case .reflink, .copy: try DiskFile(FileDisks.file(path)).checkLength(as: .raw)
            case .deviceMapper: break
            }
        }
        // This compares the remaining files, and the origin, with the image.
        do { if try await capacity(at: path, over: image) != nil { return } } catch let error as CoveyError
            where error == DiskSize.otherDisk
        {}
        throw CoveyError(.corrupt, "the disk \(path) is truncated, or does not match its image")
    }
}

extension LayeredDisks.Stack {
    /// A list that has lost its last lines would put a layer directly on the image, and a guest would write to that
    /// mixture. Errors: ``ErrorCode/corrupt``. Blocks.
    func checkIsWhole(over image: StoredImage, list: String) throws {
        guard let last = layers.last, last.format == .qcow2, let below = try backingName(of: last.path),
            below != fileName(image.path), below.hasSuffix(".qcow2") || below.hasSuffix(".raw")
        else { return }
        throw CoveyError(
            .corrupt, "\(list) lacks the layer \(below)",
            remedy: "restore that file, or restore the VM from a snapshot or backup")
    }
}

private func fileName(_ path: String) -> String { String(path.split(separator: "/").last ?? "") }

/// The name of an overlay's backing file; nil if the overlay is missing or has none. Blocks.
private func backingName(of overlay: String) throws -> String? {
    do { return try OverlayDisks.below(overlay).map(fileName) } catch  where !fileExists(overlay) { return nil }
}
