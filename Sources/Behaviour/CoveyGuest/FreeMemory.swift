internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// What the guest's kernel does not use of its memory: the balloon's driver tells the host, which takes it back.
/// Source: Linux, drivers/virtio/virtio_balloon.c, mm/page_reporting.c.
enum FreeMemory {
    private static let driver = "/sys/bus/virtio/drivers/virtio_balloon"

    /// Has the kernel tell what is free, or keep it to itself; idempotent.
    static func tell(_ isWanted: Bool) {
        guard let device = MachineBoot.virtioDevice(.balloon) else { return }
        guard fileExists(driver) else {
            if isWanted { loadDriver() }
            return
        }
        guard fileExists("\(driver)/\(device)") != isWanted else { return }
        // The kernel lets go of a device when nobody can be using it, and the agent has other things to do meanwhile.
        startThread(named: "covey-memory") {
            attempt { () throws(SystemError) in
                let file = try openFile("\(driver)/\(isWanted ? "bind" : "unbind")", .writeOnly)
                try writeAll(file.raw, Array(device.utf8))
            }
        }
    }

    /// Has free pages reported once more, by using and freeing them in a process that the kernel would kill first.
    static func reportAgain(_ amount: ByteCount) {
        let size = Int(amount.bytes)
        attempt { () throws(SystemError) in
            try writeSetting("/proc/self/oom_score_adj", "1000")
            try MemberGroup.root.enter()
            guard let memory = mmap(nil, size, PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0), memory != MAP_FAILED
            else { throw SystemError("mmap") }
            madvise(memory, size, MADV_HUGEPAGE)
            try check("mlock") { mlock(memory, size) }
        }
    }

    /// Loads the driver, which takes the device by itself; udev has done so in images that have it.
    private static func loadDriver() {
        let loader: String = ModuleLoader.isApart ? COVEY_LOADER_HELPER : "modprobe"
        let request = GuestExecRequest(
            id: "memory", program: Program(arguments: [loader, "-q", "virtio_balloon"]), overflow: .dropOldest)
        do throws(LaunchFailure) {
            let launched = try launch(request, ProgramDefaults(resetsOOMScore: true))
            for descriptor in [launched.output, launched.error ?? -1, launched.pidfd] where descriptor >= 0 {
                close(descriptor)
            }
        } catch {
            // A machine without a modprobe keeps its memory.
        }
    }
}
