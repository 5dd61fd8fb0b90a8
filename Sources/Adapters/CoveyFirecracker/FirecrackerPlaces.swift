internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// Where a Firecracker finds its files. It opens all by path: what lies elsewhere is passed as a descriptor, which has a
/// path too, and what it makes itself lies in the folder that it is started in. Both are the same in every run, so that
/// what a snapshot says of paths holds.
struct FirecrackerPlaces: Hashable, Sendable {
    /// The folder, in the run's, that Firecracker is started in and that its user owns.
    static let folder = "vmm"
    /// The directory of ``memoryFile``, beside the console log. A copy guest has that log in its run directory, so the
    /// name must differ from ``folder``.
    static let memoryDirectory = "vmm-memory"
    /// The socket of its API.
    static let controlSocket = "api"
    /// The socket of the guest's vsock device.
    static let guestSocket = "guest"
    /// The pipe that it writes its log to.
    static let log = "log"
    /// The devices of a machine that is saved or gone on with.
    static let stateFile = "state"
    /// The memory of a machine that is saved, in ``memoryFolder``.
    static let memoryFile = "memory"

    /// Keeps the pipe of the guest's serial input from ever being at its end.
    let consoleKeeper: Int32 = 3
    /// The kernel.
    let kernel: Int32 = 4
    /// The initramfs.
    let initramfs: Int32 = 5
    /// What it goes on from.
    let saved: Int32 = 6
    /// The folder of ``memoryFile``, on the machines' file system, since the run's may lie in the host's memory. The
    /// machine's user can make nothing in it.
    let memoryFolder: Int32 = 7

    /// The path of ``memoryFile``, as the process itself sees it.
    var memory: String { "\(Self.path(memoryFolder))/\(Self.memoryFile)" }

    /// A disk of the plan.
    func disk(_ index: Int) -> Int32 { Self.firstDisk + Int32(index) }

    private static let firstDisk: Int32 = 16

    /// A descriptor's path, as the process itself sees it.
    static func path(_ number: Int32) -> String { "/dev/fd/\(number)" }
}

extension LaunchPlan {
    /// The folder that the VMM is started in.
    var firecrackerFolder: String { "\(runFolder)/\(FirecrackerPlaces.folder)" }
    /// Where the VMM writes its machine's memory, as the daemon sees it.
    var firecrackerMemory: String {
        "\(parentFolder(consoleLog))/\(FirecrackerPlaces.memoryDirectory)/\(FirecrackerPlaces.memoryFile)"
    }

    /// The handle of a Firecracker of this plan.
    func firecrackerHandle(version: String, process: ProcessIdentity) -> MachineHandle {
        var handle = MachineHandle(plan: self, driver: .firecracker, vmmVersion: version, process: process)
        handle.controlSocket = "\(firecrackerFolder)/\(FirecrackerPlaces.controlSocket)"
        handle.memoryFile = firecrackerMemory
        handle.guestSocket =
            HybridVsock(
                socket: "\(firecrackerFolder)/\(FirecrackerPlaces.guestSocket)", port: HybridVsock.agentPort
            ).text
        return handle
    }
}
