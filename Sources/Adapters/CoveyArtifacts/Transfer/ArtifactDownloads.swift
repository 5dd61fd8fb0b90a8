package import CoveyModel
package import CoveyStorage
internal import CoveySystem
internal import Glibc

/// Copies images and kernels from other nodes. A copy appears by one rename, after every file has been verified.
package struct ArtifactDownloads: ArtifactFetcher {
    private let shelf: ArtifactShelf
    private let peers: any ArtifactPeers

    /// Creates a fetcher. Its caller must not fetch one artifact twice at a time.
    package init(into shelf: ArtifactShelf, from peers: any ArtifactPeers) {
        self.shelf = shelf
        self.peers = peers
    }

    package func fetch(_ artifact: ArtifactID, digest: String?, owner: NodeID?, progress: @escaping TransferProgress)
        async throws
    {
        var reasons: [String] = []
        for (name, source) in try await peers.sources(owner: owner) {
            do { return try await fetch(artifact, digest, from: source, progress) } catch let error as CoveyError
                where error.code != .cancelled
            {
                reasons.append("\(name): \(error.message)")
            }
        }
        throw CoveyError(
            .unavailable,
            "no other node can provide it (\(reasons.isEmpty ? "none is ready" : reasons.prefix(3).joined(separator: "; ")))",
            remedy: "start a node that has it: covey cluster status")
    }

    private func fetch(
        _ artifact: ArtifactID, _ digest: String?, from source: any ArtifactSource,
        _ progress: @escaping TransferProgress
    ) async throws {
        let place = shelf.place(of: artifact)
        let files = try await source.files(of: artifact)
        guard digest == nil || files.contains(where: { $0.digest == digest }) else {
            throw CoveyError(.corrupt, "its copy differs from the original")
        }
        guard
            files.allSatisfy({ !$0.name.isEmpty && !$0.name.hasPrefix(".") && !$0.name.contains("/") && $0.size >= 0 })
        else {
            throw CoveyError(.corrupt, "it lists an invalid file")
        }
        try await shelf.pool.run { _ in try makeFolder(place.download) }
        let total = files.reduce(0) { $0 &+ $1.size }
        var done: Int64 = 0
        for file in files {
            let (path, before) = ("\(place.download)/\(file.name)", done)
            done &+= file.size
            func attempt() async throws -> Bool {
                try await download(file, of: artifact, from: source, to: path) { progress(before &+ $0, total) }
            }
            // What an earlier attempt left may be torn, or from another node's build.
            if fileExists(path), try await attempt() { continue }
            guard try await attempt() else {
                throw CoveyError(.corrupt, "\(file.name) does not match its digest")
            }
        }
        try await shelf.pool.run { _ in
            try syncFolder(place.download)
            try check("rename", place.download) { rename(place.download, place.path) }
            try syncFolder(parentFolder(place.path))
        }
        progress(total, total)
    }

    /// Continues a file from its current length. Returns false, and removes it, if it does not match its digest.
    private func download(
        _ file: TransferFile, of artifact: ArtifactID, from source: any ArtifactSource, to path: String,
        reached: @escaping @Sendable (Int64) -> Void
    ) async throws -> Bool {
        let pool = shelf.pool
        @Sendable func open() throws -> FileDescriptor {
            try openFile(path, [.writeOnly, .create, .noFollow], mode: 0o644)
        }
        let length = try await pool.run { _ in fileExists(path) ? try FileFacts(path).size : 0 }
        try await source.read(file.name, of: artifact, from: length) { offset, bytes in
            guard offset >= 0, offset <= file.size - Int64(bytes.count) else {
                throw CoveyError(.corrupt, "it sent data beyond the end of \(file.name)")
            }
            try await pool.run { _ in
                let target = try open()
                try check("lseek", path) { lseek(target.raw, Int(offset), SEEK_SET) }
                try writeAll(target.raw, bytes)
            }
            reached(offset)
        }
        return try await pool.run { cancellation in
            let target = try open()
            try check("ftruncate", path) { ftruncate(target.raw, Int(file.size)) }
            try check("fsync", path) { fsync(target.raw) }
            if try Digest.file(path, matches: file.digest, cancellation) { return true }
            try removeFile(path)
            return false
        }
    }
}
