internal import CoveyModel
internal import Synchronization

/// Lets the sleeping VMs of a node take turns in its resync, which therefore costs the same however many there are.
final class SleeperRotation: Sendable {
    /// How many of them one resync looks at.
    static let turnsPerRound = 8

    private struct State {
        var volumes: [MachineID: [VolumeID]] = [:]
        /// Those that have not had their turn since all last had one.
        var waiting: [MachineID] = []
    }

    private let state = Mutex(State())

    /// Only the spec counts, since the agent's watch does not report the status. A VM that is still being suspended has a
    /// worker, which the resync reaches in any case.
    func observe(_ machine: VirtualMachine) {
        state.withLock { $0.volumes[machine.metadata.id] = machine.spec.isAsleep ? machine.spec.volumeIDs : nil }
    }

    func forget(_ id: MachineID) { state.withLock { $0.volumes[id] = nil } }

    /// Returns the sleeping VMs that the next resync omits, with their volumes.
    func nextRound() -> [MachineID: [VolumeID]] {
        state.withLock { state in
            var omitted = state.volumes
            guard omitted.count > Self.turnsPerRound else { return [:] }
            if state.waiting.isEmpty { state.waiting = Array(omitted.keys) }
            var turns = 0
            while turns < Self.turnsPerRound, let id = state.waiting.popLast() {
                if omitted.removeValue(forKey: id) != nil { turns += 1 }
            }
            return omitted
        }
    }
}
