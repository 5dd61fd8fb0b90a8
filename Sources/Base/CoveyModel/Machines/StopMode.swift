/// How a running VM is ended. Each mode falls back to the next when its time is up.
package enum StopMode: Hashable, Comparable, Sendable, CaseIterable {
    /// The stop signal and the stop timeout, then a flush.
    case graceful
    /// The guest kills its processes and flushes its disks.
    case kill
    /// The VMM is killed, and writes that the guest has not synced are lost.
    case powerOff
}

extension MachineSpec {
    /// The mode that was requested for the next stop or deletion.
    package var stopMode: StopMode {
        get { forceStop ? (powersOff ? .powerOff : .kill) : .graceful }
        set { (forceStop, powersOff) = (newValue != .graceful, newValue == .powerOff) }
    }
}
