package import CoveyModel
package import CoveyStorage
internal import CoveySystem

/// Computes each image's ``GrowthPatch`` on first use, and keeps it beside the image's file.
package struct GrowthPatchCache: Sendable {
    /// What is appended to the image's path; it names the format and the disk size.
    package static let suffix = ".growth-v1-\(ByteCount.defaultRootDisk)"

    private let resizer: any FileSystemResizer
    private let onFailure: @Sendable (CoveyError) -> Void
    private let images = Turns<String>()
    private let pool = BlockingPool("covey-disks")

    /// Creates a cache. `onFailure` is told why a patch could not be computed.
    package init(_ resizer: any FileSystemResizer, onFailure: @escaping @Sendable (CoveyError) -> Void) {
        self.resizer = resizer
        self.onFailure = onFailure
    }

    /// An image's patch. It is empty if it cannot be computed; the guest then grows the file system as it boots.
    func patch(for image: StoredImage) async throws -> GrowthPatch {
        let path = image.path + Self.suffix
        return try await images.run(path) { () async throws -> GrowthPatch in
            if let cached = try await pool.run({ _ in try GrowthPatch(file: path) }) { return cached }
            let copy = "\(path).copy"
            var patch = GrowthPatch()
            do { patch = try await compute(image.path, in: copy, savingTo: path) } catch {
                if !Task.isCancelled { onFailure(CoveyError.wrapping(error)) }
            }
            try await pool.run { @Sendable () throws in try removeFile(copy) }
            try Task.checkCancellation()
            return patch
        }
    }

    private func compute(_ image: String, in copy: String, savingTo path: String) async throws -> GrowthPatch {
        try await pool.copying { cancelled in
            try requireRoom(forCopyOf: [image], in: parentFolder(copy), "resizing a copy of the image")
            // A resizer that outlived its daemon may still have the old file open.
            try removeFile(copy)
            try FileCopy.copy(image, to: copy) { cancelled.isRaised }
        }
        try await resizer.resize(copy, to: .defaultRootDisk)
        return try await pool.run { cancellation -> GrowthPatch in
            let patch = try GrowthPatch(from: image, to: copy, cancellation)
            try patch.save(to: path)
            return patch
        }
    }
}
