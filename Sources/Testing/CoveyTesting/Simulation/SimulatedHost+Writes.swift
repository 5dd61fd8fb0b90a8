extension SimulatedHost {
    /// Whether any guest has writes that are not on its disks.
    package var hasUnsyncedWrites: Bool { processes.values.contains(where: \.guest.isDirty) }
}
