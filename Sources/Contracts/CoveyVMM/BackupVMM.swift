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

/// A disk of a running guest that is to be copied.
package struct DiskCopy: Sendable {
    package let serial: String
    /// The disk's file if that is raw, which lets the copy skip its holes; nil for any other disk.
    package let rawFile: String?
    /// The path of the copy.
    package let path: String

    package init(serial: String, rawFile: String? = nil, to path: String) {
        self.serial = serial
        self.rawFile = rawFile
        self.path = path
    }
}

/// Lets several guests be copied at one instant.
package struct CopyPause: Sendable {
    /// Runs while the CPUs are stopped. The copy shows the disks as they are when it returns.
    package let whileStopped: @Sendable () async throws -> Void
    /// Called when the CPUs may run again, unless the copy fails first.
    package let ended: @Sendable () async -> Void

    package init(whileStopped: @escaping @Sendable () async throws -> Void, ended: @escaping @Sendable () async -> Void)
    {
        self.whileStopped = whileStopped
        self.ended = ended
    }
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
    /// The copies are not synced.
    ///
    /// - Parameters:
    ///   - pause: Nil keeps the CPUs running.
    ///   - progress: Gets the position in the disks and their total size, holes included.
    func copy(
        _ disks: [DiskCopy], pause: CopyPause?, progress: @escaping @Sendable (_ done: Int64, _ total: Int64) -> Void
    ) async throws

    /// Ends whatever an interrupted copy has left in the VMM. Idempotent.
    func abortCopy() async throws
}
