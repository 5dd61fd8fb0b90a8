package import CoveyModel
package import CoveyStorage
internal import CoveySystem
internal import Glibc

/// Further names, and what all takes.
extension ImageStore {
    package func link(_ id: ImageID, to source: ImageID) async throws -> StoredImage {
        // This unpacks the source.
        _ = try await ifFound { try await image(source) }
        return try await guarded(id) {
            try await turns.run(id) {
                let manifest = try await pool.run { _ in try linked(id, to: source) }
                return try await stored(id, manifest)
            }
        }
    }

    package func pack(_ id: ImageID, if isUnused: @Sendable () async throws -> Bool) async throws {
        try await guarded(id) {
            try await turns.run(id) {
                guard let base = try await pool.run({ _ in try packed.base(for: id) }), try await isUnused() else {
                    return
                }
                try await pool.run { try packed.pack(id, over: base, $0) }
            }
        }
    }

    /// The files are never written to once they are published, so that hard links share them. Blocks.
    private func linked(_ id: ImageID, to source: ImageID) throws -> ImageManifest {
        if let manifest = try folder.load(id) { return manifest }
        let gone = CoveyError.notFound("image", "\(source)", remedy: "specify another image")
        guard let manifest = try folder.load(source) else { throw gone }
        let staging = try folder.stage(id)
        do {
            for name in manifest.files.keys.sorted() {
                let (from, to) = ("\(folder.path(source))/\(name)", "\(staging)/\(name)")
                try check("link", to) { Glibc.link(from, to) }
            }
            try folder.publish(id, manifest)
            return manifest
        } catch {
            try removeTree(staging)
            if let error = error as? SystemError, error.isErrno(ENOENT) { throw gone }
            throw error
        }
    }

    /// Links the file of an image with an OCI manifest, and returns its digest; nil if there is none. Blocks.
    func linkDisk(ofManifest digest: String, to target: String) throws -> String? {
        for id in try listFolder(folder.root).compactMap({ ImageID($0) }) {
            // One that is damaged or being removed is passed over.
            guard let other = try? folder.load(id), other.packed == nil, other.origin?.manifestDigest == digest,
                Glibc.link("\(folder.path(id))/\(other.file)", target) == 0
            else { continue }
            try StorageAllowance.current?.check(FileFacts(target).allocated, for: "the image")
            return other.digest
        }
        return nil
    }

    /// Shares a new file's blocks with the image that has the most of its layers. Blocks.
    func shareBlocks(of target: String, _ origin: ImageOrigin, _ cancellation: Cancellation) throws {
        guard let nearest = try packed.nearest(to: origin) else { return }
        do { try SharedBlocks.share(target, with: nearest.path, cancellation) } catch let error as SystemError
            where error.isErrno(ENOENT)
        {
            // It has been removed meanwhile.
        }
    }

    package func usage(without: Set<ImageID>, awaited: Bool) async throws -> ImageUsage {
        let measured = try await pool.run { _ in try measure(without) }
        var items = measured.items
        var blobs = DiskUsage(kind: .blobs)
        if let layers {
            let kept = try await layers.usage(wanted: try await wanted(without: without))
            blobs = kept.blobs
            if awaited { blobs.reclaimable = ByteCount(0) } else { items += kept.loose }
        }
        return ImageUsage(images: measured.images, blobs: blobs, items: items)
    }

    package func collect() async throws { _ = try await collect(partial: true) }

    /// Counts each file once, however many ids it has. Blocks.
    private func measure(_ without: Set<ImageID>) throws -> (images: DiskUsage, items: [PrunedItem]) {
        var images = DiskUsage(kind: .images)
        var files: [[Int]: (facts: FileFacts, users: [ImageID])] = [:]
        for name in fileExists(folder.root) ? try listFolder(folder.root).sorted() : [] {
            guard let id = ImageID(name) else { continue }
            images.count += 1
            do throws(SystemError) {
                for file in try listFolder("\(folder.root)/\(name)") {
                    let facts = try FileFacts("\(folder.root)/\(name)/\(file)")
                    files[Array(facts.identity.prefix(2)), default: (facts, [])].users.append(id)
                }
            } catch {
                // Removed since the folder was listed.
                guard error.isErrno(ENOENT) else { throw error }
            }
        }
        var freed = Dictionary(uniqueKeysWithValues: without.map { ($0, Int64(0)) })
        for (facts, users) in files.values {
            let isNeeded = !users.allSatisfy { without.contains($0) }
            images.add(size: facts.size, allocated: facts.allocated, isNeeded: isNeeded)
            if !isNeeded, let last = users.last { freed[last, default: 0] += facts.allocated }
        }
        let items = freed.sorted { "\($0.key)" < "\($1.key)" }.map { id, bytes in
            PrunedItem(kind: .image, name: "\(id)", freed: ByteCount(bytes))
        }
        return (images, items)
    }
}
