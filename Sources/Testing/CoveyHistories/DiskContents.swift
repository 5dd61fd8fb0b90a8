internal import CoveyModel

/// The markers that a disk, volume, image or snapshot may hold.
struct DiskContents {
    private struct Write {
        let marker: String
        /// When it was certain; nil if it never was.
        let at: Timestamp?
    }

    /// Nil is any. The empty marker is a blank disk.
    private(set) var allowed: Set<String>?
    private var writes: [Write] = []

    init(_ allowed: Set<String>?) {
        self.allowed = allowed
        writes = (allowed ?? []).map { Write(marker: $0, at: nil) }
    }

    /// A write was acknowledged, or a guest has read the marker.
    mutating func settle(on marker: String, at now: Timestamp) {
        guard allowed != [marker] else { return }
        allowed = [marker]
        writes.append(Write(marker: marker, at: now))
    }

    /// It may have been overwritten with one of some markers; nil is any.
    mutating func admit(_ markers: Set<String>?) {
        allowed = markers.flatMap { allowed?.union($0) }
        writes += (markers ?? []).map { Write(marker: $0, at: nil) }
    }

    /// It was overwritten with one of some markers that were admitted before.
    mutating func narrow(to markers: Set<String>) { if allowed != nil { allowed = markers } }

    /// It may have been replaced by a replica that was taken at this time or later.
    mutating func admitReplica(takenAt: Timestamp?) {
        let first = writes.lastIndex { write in write.at.flatMap { at in takenAt.map { at < $0 } } == true }
        allowed?.formUnion(writes[(first ?? 0)...].map(\.marker))
    }
}
