package import CoveySystem

/// What a VMM has captured of one disk.
package protocol DiskCapture: Sendable {
    /// The disk's size.
    var size: Int64 { get }

    /// Passes the captured ranges to `sink`. A range without bytes is zeros.
    func read(
        on pool: BlockingPool, into sink: (_ offset: Int64, _ count: Int64, _ bytes: [UInt8]?) async throws -> Void
    ) async throws
}

/// A VMM that copies the disks of a running guest as they were at one instant.
package protocol BackupVMM: RunningVMM {
    /// Captures disks into files in a directory, while the guest keeps running.
    ///
    /// - Parameters:
    ///   - serials: The disks, by their serial numbers.
    ///   - isIncremental: Whether to capture only what has changed since the last successful capture of these disks.
    func capture(_ serials: [String], in directory: String, isIncremental: Bool) async throws -> [any DiskCapture]

    /// Ends whatever an interrupted capture has left in the VMM. Idempotent.
    func abortCapture() async throws

    /// Copies disks to new sparse raw files, while the guest keeps running. It can run beside a capture.
    ///
    /// - Parameters:
    ///   - disks: Each disk's serial number, and the path of its copy. The copies are not synced.
    ///   - progress: Gets the position in the disks and their total size, holes included.
    func copy(
        _ disks: [(serial: String, path: String)], progress: @escaping @Sendable (_ done: Int64, _ total: Int64) -> Void
    ) async throws

    /// Ends whatever an interrupted copy has left in the VMM. Idempotent.
    func abortCopy() async throws
}
