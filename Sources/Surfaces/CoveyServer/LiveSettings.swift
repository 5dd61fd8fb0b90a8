internal import CoveyModel
internal import Synchronization

/// What of a server's settings may change while it serves.
final class LiveSettings: Sendable {
    private let state: Mutex<MachineDefaults>

    /// Settings as they are at first.
    init(_ defaults: MachineDefaults) { state = Mutex(defaults) }

    /// What a machine gets whose request does not say.
    var defaults: MachineDefaults {
        get { state.withLock { $0 } }
        set { state.withLock { $0 = newValue } }
    }
}
