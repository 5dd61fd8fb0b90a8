internal import CoveyModel
internal import Synchronization

/// Which volumes are being copied: nobody may begin to write to them meanwhile.
///
/// Who copies enters first and then looks whether a machine writes; a machine says first that it starts and then looks
/// here. So one of the two sees the other.
package final class VolumeGate: Sendable {
    private let copied = Mutex<[VolumeID: Int]>([:])
    /// Volumes that a copy guest has mounted read-write. The store allows detaching them, as their VM is stopped.
    private let written = Mutex<Set<VolumeID>>([])

    /// The names of new volumes whose source has a writer, which is paused until they are complete.
    private let ofPaused = Mutex<Set<String>>([])

    /// A gate that nobody has entered.
    package init() {}

    func setSourcePaused(_ isPaused: Bool, forCopy name: String) {
        ofPaused.withLock { if isPaused { $0.insert(name) } else { $0.remove(name) } }
    }

    func isSourcePaused(forCopy name: String) -> Bool { ofPaused.withLock { $0.contains(name) } }

    /// A copy begins.
    func enter(_ id: VolumeID) { copied.withLock { $0[id, default: 0] += 1 } }

    /// A copy has ended.
    func leave(_ id: VolumeID) {
        copied.withLock { copied in
            let left = (copied[id] ?? 1) - 1
            copied[id] = left > 0 ? left : nil
        }
    }

    /// Reserves a volume for a copy guest. Returns false if it is busy.
    func acquire(_ id: VolumeID, readOnly: Bool) -> Bool {
        written.withLock { written in
            if written.contains(id) || !readOnly && isCopied(id) { return false }
            if readOnly { enter(id) } else { written.insert(id) }
            return true
        }
    }

    /// Undoes ``acquire(_:readOnly:)``.
    func release(_ id: VolumeID, readOnly: Bool) {
        if readOnly { leave(id) } else { written.withLock { _ = $0.remove(id) } }
    }

    /// Whether a volume cannot be opened in this mode now.
    func isBusy(_ id: VolumeID, readOnly: Bool) -> Bool {
        written.withLock { $0.contains(id) } || !readOnly && isCopied(id)
    }

    /// Errors: ``ErrorCode/conflict`` while a copy guest writes to the volume.
    func requireReadable(_ volume: Volume) throws(CoveyError) {
        guard isBusy(volume.metadata.id, readOnly: true) else { return }
        throw CoveyError(
            .conflict, "volume \(volume.metadata.name) is in use by covey cp",
            remedy: "try again when the copy has finished",
            resource: ResourceReference("volume", volume.metadata.name), retryable: true)
    }

    private func isCopied(_ id: VolumeID) -> Bool { copied.withLock { $0[id] != nil } }
}
