extension Repositories {
    /// Which node has which data.
    package var inventories: Inventories { Inventories(core: machines.core) }
    /// The correction of restored records.
    package var restores: Restores { Restores(core: machines.core) }
    /// Moves of volumes, snapshots, images and kernels.
    package var transfers: Transfers { Transfers(core: machines.core) }
}
