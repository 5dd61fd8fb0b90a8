package import CoveyModel

extension StorageAllowance {
    /// The allowance of the image that this task builds; nil is unlimited. Read it before entering a blocking pool.
    @TaskLocal package static var current: StorageAllowance?
}
