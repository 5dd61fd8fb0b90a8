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
    /// The memory of a machine that is saved, in ``memoryDirectory``. That is on the machines' file system, since the run's
    /// may lie in the host's memory, and the machine's user can make nothing in it.
    static let memoryFile = "memory"
    /// Where a Firecracker without a jail has ``memoryDirectory``.
    static let unjailedMemory = "/dev/fd/7"
    /// In the run's directory: the two files of a ``RunNote``, and the pipe of the metrics.
    static let note = "launch"
    static let dirtyLog = "dirty-log"
    static let metricsPipe = "metrics"

    /// Keeps the pipe of the guest's serial input from ever being at its end.
    let consoleKeeper: Int32 = 3
    /// The kernel.
    let kernel: Int32 = 4
    /// The initramfs.
    let initramfs: Int32 = 5
    /// What it goes on from.
    let saved: Int32 = 6
    /// Empty memory, which becomes the template of a fork.
    let spare: Int32 = 8
    /// The memory that it shares with other VMs, instead of ``saved``.
    let template: Int32 = 9
    let metrics: Int32 = 10
    let tapChannel: Int32 = 11

    /// The file that it maps.
    func base(of state: SavedState) -> Int32 { state.memory == nil ? saved : template }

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

extension MachineHandle {
    /// A handle that was made of a plan has its socket in the run's directory itself.
    var runFolder: String {
        let directory = parentFolder(controlSocket)
        return directory.hasSuffix("/\(FirecrackerPlaces.folder)") ? parentFolder(directory) : directory
    }

    func descriptorPath(_ number: Int32) -> String { "/proc/\(process.pid)/fd/\(number)" }

    /// The VMM's uid. Blocks.
    func user() throws -> UInt32 { try FileFacts(parentFolder(controlSocket)).user }

    /// Opens one of the VMM's files for writing. It could have put a shared file at that number. Blocks.
    func openOwnFile(_ number: Int32) throws -> SharedDescriptor {
        let file = SharedDescriptor(try openFile(descriptorPath(number), [.readWrite, .nonBlocking]))
        guard try FileFacts(descriptor: file.raw).user == user() else {
            throw CoveyError(.failure, "descriptor \(number) of Firecracker is not its own file")
        }
        return file
    }
}
