internal import CoveyModel

extension MachineSpec {
    /// How the current run is ended when a stop or a deletion is due. Nothing else decides that.
    ///
    /// A guest is powered off only on request, or if it has no writes that would outlive it.
    ///
    /// - Parameter leavesTrash: Whether its deletion keeps its root disk.
    func ending(_ status: MachineStatus, leavesTrash: Bool = false) -> StopMode {
        // Saved memory continues in the next run, and the processes of a pool's VM have not run since its snapshot.
        if status.isKept || pool != nil { return .powerOff }
        if volumes.contains(where: { !$0.readOnly }) || shares.contains(where: { !$0.readOnly }) { return stopMode }
        if deleting { return leavesTrash ? stopMode : .powerOff }
        let losesRootDisk = task != nil || removeWhenStopped && !protected && wanted == .stopped
        return stopMode == .kill && losesRootDisk ? .powerOff : stopMode
    }
}
