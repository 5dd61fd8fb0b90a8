internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import Glibc

/// Merged layers. The newest of some layers is replaced by one that holds what all of them hold, and stands on the one
/// below them: whoever stands on any of them reads what it read before, with the lists that there are.
extension LayeredDisks.Stack {
    /// The same content without the layers that a merged one above them holds. Blocks.
    ///
    /// A merged layer names in its header what it stands on. Only a layer of this list is believed: the header may be what a
    /// machine's VMM has written there.
    func shortened() throws -> LayeredDisks.Stack {
        var kept: [LayeredDisks.Layer] = []
        var index = 0
        while index < layers.count {
            let layer = layers[index]
            kept.append(layer)
            index += 1
            guard layer.format == .qcow2, let below = try OverlayDisks.below(layer.path) else { continue }
            index = layers[index...].firstIndex(where: { RootDisk.backing(below, is: $0.path) }) ?? index
        }
        return LayeredDisks.Stack(own: own, layers: kept)
    }
}

extension LayeredDisks {
    /// Where the layer is made that takes a layer's place.
    static func merged(_ file: String) -> String { "\(file).merged" }

    /// What a disk needs of what it stands on; nil where it has no layers.
    fileprivate func needed(at path: String) async throws -> Stack? {
        try await pool.run { @Sendable () throws -> Stack? in try LayeredDisks.stack(path)?.shortened() }
    }

    /// Puts a merged layer in the place of one. A process that has the old one open goes on with that.
    fileprivate func replace(_ file: String, with made: String) async throws {
        try await pool.run { @Sendable () throws in
            // Nobody may need it any more by now.
            guard fileExists(file) else { return try removeFile(made) }
            try check("rename", file) { rename(made, file) }
            try syncFolder(parentFolder(file))
        }
    }

    /// Takes off a disk's list what it does not need. Returns how many layers are left.
    fileprivate func shorten(_ path: String) async throws -> Int {
        try await pool.run { @Sendable () throws -> Int in
            guard let stack = try LayeredDisks.stack(path) else { return 0 }
            let needed = try stack.shortened()
            if needed != stack { try writeFileAtomically(LayeredDisks.list(path), Array(needed.text.utf8)) }
            return needed.layers.count
        }
    }
}

extension RootDisks {
    package func depth(at path: String) async throws -> Int { try await layered.needed(at: path)?.layers.count ?? 0 }

    package func mergeLayers(at path: String, from layer: String) async throws {
        guard let merger else { throw CoveyError(.unsupported, "this daemon does not support merging disk layers") }
        guard let stack = try await layered.needed(at: path) else { return }
        let layers = stack.layers.drop { $0.name != layer }
        guard layers.count > 2, let newest = layers.first, let oldest = layers.last else { return }
        let made = LayeredDisks.merged(newest.path)
        // The oldest stays: it is the largest as a rule, and may be a whole disk.
        try await merger.merge(layers.dropLast().map(\.path), over: oldest.path, oldest.format, into: made)
        try await layered.replace(newest.path, with: made)
    }

    package func shortenLayers(at path: String) async throws -> Int { try await layered.shorten(path) }
}
