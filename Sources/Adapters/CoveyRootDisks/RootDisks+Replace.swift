internal import CoveyModel
package import CoveyStorage
internal import CoveySystem
internal import Glibc

/// Replacing a disk by one of another kind. Of several disks at one path, one with layers counts first, then an overlay, a
/// raw file and a mapped disk.
extension RootDisks {
    package func replace(at path: String, byRawFile file: String, over image: StoredImage) async throws {
        try await layered.pool.run { @Sendable () throws in
            let target = FileDisks.file(path)
            let opened = try openFile(file, .readOnly)
            try check("fsync", file) { fsync(opened.raw) }
            try OriginNote(of: target).write(image)
            try check("rename", target) { rename(file, target) }
            try syncFolder(parentFolder(target))
        }
        try await store(.deviceMapper).remove(at: path)
        try await store(.qcow2).remove(at: path)
        try await layered.remove(at: path)
        try await layered.pool.run { @Sendable () throws in try syncFolder(parentFolder(path)) }
    }

    /// Creates or replaces a disk as a copy of one without layers. The old one stays until the copy is complete.
    func replace(at path: String, byCopyOf source: String, over image: StoredImage) async throws {
        let isNew = !fileExists(LayeredDisks.list(path)) && present(path) == nil
        let staged = isNew ? path : "\(path).staged"
        try await remove(at: staged)
        try await copy(from: source, to: staged, over: image)
        guard present(staged) != nil else { throw CoveyError(.notFound, "the disk \(source) is missing") }
        if isNew { return }
        try await remove(at: path)
        try await layered.pool.run { @Sendable () throws in
            // The file that makes it a disk comes last.
            for suffix in ["tail", "cow.origin", "raw.origin", "cow", "raw"] where fileExists("\(staged).\(suffix)") {
                try check("rename", path) { rename("\(staged).\(suffix)", "\(path).\(suffix)") }
            }
            try syncFolder(parentFolder(path))
        }
    }
}
