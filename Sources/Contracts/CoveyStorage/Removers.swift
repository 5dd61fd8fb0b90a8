package import CoveyModel

// The libraries that a node's code is given cannot remove anything. Only its deletion gate holds these.

package protocol DiskRemover: Sendable {
    /// Removes a disk with what was half-made of it; idempotent.
    func remove(at path: String) async throws
}

package protocol LayerRemover: Sendable {
    /// Removes a layer; idempotent. No disk may stand on it.
    func dropLayer(_ layer: String) async throws
}

package protocol VolumeRemover: Sendable {
    /// Removes a volume; idempotent.
    func remove(_ id: VolumeID) async throws
}

package protocol ImageRemover: Sendable {
    /// Removes an image; idempotent.
    func remove(_ id: ImageID) async throws

    /// Removes half-made files, and finished ones of no id in `keeping`. Returns what it removed.
    func sweep(keeping: Set<ImageID>) async throws -> [String]
}

package protocol KernelRemover: Sendable {
    /// Removes a kernel; idempotent.
    func remove(_ id: KernelID) async throws

    /// Removes half-made files, and finished ones of no id in `keeping`. Returns what it removed.
    func sweep(keeping: Set<KernelID>) async throws -> [String]
}
