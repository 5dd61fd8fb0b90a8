internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Replaces an image's disk with a delta against a related image's, and restores it. All methods block.
///
/// A packed image has its own hard link to that base, so it depends on no other image. The manifest says which form counts.
struct PackedImages {
    private static let deltaName = "root.delta"
    private static let baseName = "base.ext4"

    let folder: ArtifactFolder<Image, ImageManifest>

    /// The whole disk with the most of these layers, and their bytes. The oldest wins a tie, so that deltas share a base.
    func nearest(to origin: ImageOrigin, besides own: ImageID? = nil) throws -> (path: String, common: Int64)? {
        let layers = Set(origin.layers.map(\.digest))
        var best: (path: String, common: Int64)?
        for id in try listFolder(folder.root).sorted().compactMap({ ImageID($0) }) where id != own {
            // One that is damaged or being removed is passed over.
            guard let other = try? folder.load(id), other.packed == nil else { continue }
            let common = (other.origin?.layers ?? []).filter { layers.contains($0.digest) }.reduce(0) {
                $0 + $1.size.bytes
            }
            if common > best?.common ?? 0 { best = ("\(folder.path(id))/\(other.file)", common) }
        }
        return best
    }

    /// The base with which packing would free most of an image's disk; nil if there is none.
    func base(for id: ImageID) throws -> String? {
        guard let manifest = try folder.load(id), manifest.packed == nil, let origin = manifest.origin,
            manifest.size.isMultiple(of: Int64(DiskBlocks.size)),
            try FileFacts("\(folder.path(id))/\(manifest.file)").links == 1,
            let nearest = try nearest(to: origin, besides: id),
            nearest.common * 2 > origin.layers.reduce(0, { $0 + $1.size.bytes }),
            // The link keeps the base after its own image has been removed.
            try FileFacts(nearest.path).size < manifest.size * 2
        else { return nil }
        return nearest.path
    }

    func pack(_ id: ImageID, over base: String, _ cancellation: Cancellation) throws {
        try change(id) { manifest, delta, disk in
            try check("link", delta.basePath) { link(base, delta.basePath) }
            try delta.create(of: disk, cancellation)
            try folder.sync(delta.path)
            manifest.version = ImageManifest.currentVersion
            manifest.packed = [
                Self.deltaName: try FileFacts(delta.path).size, Self.baseName: try FileFacts(delta.basePath).size,
            ]
        }
    }

    /// The manifest of an image, which is unpacked first if need be; nil if it is not here.
    func whole(_ id: ImageID, _ cancellation: Cancellation) throws -> ImageManifest? {
        let found = try folder.load(id)
        guard found?.packed != nil else { return found }
        try change(id) { manifest, delta, disk in
            try delta.expand(to: disk, size: manifest.size, cancellation)
            guard try Digest.file(disk, matches: manifest.digest, cancellation) else {
                throw CoveyError(
                    .corrupt, "image \(id) is damaged: its unpacked disk has another digest",
                    remedy: "remove it, and build or pull it again")
            }
            try folder.sync(disk)
            manifest.version = ImageManifest.wholeVersion
            manifest.packed = nil
        }
        return try folder.load(id)
    }

    /// Lets `body` write the other form, switches the manifest to it, and removes the form that does not count.
    private func change(_ id: ImageID, _ body: (inout ImageManifest, DiskDelta, _ disk: String) throws -> Void) throws {
        guard var manifest = try folder.load(id) else { return }
        let directory = folder.path(id)
        let delta = DiskDelta(path: "\(directory)/\(Self.deltaName)", basePath: "\(directory)/\(Self.baseName)")
        try folder.removeUnnamed(id)
        do {
            try body(&manifest, delta, "\(directory)/\(manifest.file)")
            try syncFolder(directory)
            try folder.write(manifest, in: directory)
            try syncFolder(directory)
        } catch {
            try folder.removeUnnamed(id)
            throw FreeSpace.explain(error, in: folder.root, doing: "packing or unpacking an image")
        }
        try folder.removeUnnamed(id)
    }
}
