internal import CCovey
package import CoveyModel
package import CoveySupervisor
package import CoveySystem
internal import Glibc

/// Taps of the network namespace that the calling thread is in.
package enum Tap {
    /// Opens a tap by its name. Blocks. Errors: ``ErrorCode/notFound`` where there is none, ``ErrorCode/conflict``
    /// where another program has it, ``ErrorCode/unsupported`` where the host has no taps.
    package static func open(_ name: String) throws(CoveyError) -> FileDescriptor {
        try open(name) { covey_open_tap(name) }
    }

    /// Opens queues of an interface's multi-queue tap; for an unplugged one, of a new tap that is down. Blocks.
    package static func open(queues count: Int, of interface: InterfacePlan) throws(CoveyError) -> [SharedDescriptor] {
        let name = interface.tap
        let isNew = interface == .unplugged
        let first = SharedDescriptor(
            try open(name) { isNew ? covey_open_first_queue(nil) : covey_open_first_queue(name) })
        var queues = [first]
        while queues.count < count {
            queues.append(SharedDescriptor(try open(name) { covey_open_next_queue(first.raw) }))
        }
        return queues
    }

    private static func open(_ name: String, by call: () -> Int32) throws(CoveyError) -> FileDescriptor {
        do throws(SystemError) {
            return FileDescriptor(owning: try check("TUNSETIFF", name, call))
        } catch {
            switch error.errno {
            case ENODEV:
                throw CoveyError(.notFound, "the VM's tap device \(name) is gone", retryable: true)
            case EBUSY:
                throw CoveyError(
                    .conflict, "another process has the tap device \(name) open",
                    remedy: "find that process with ip tuntap show, and stop it")
            case EINVAL: throw CoveyError(.conflict, "\(name) exists but is not a tap device")
            case ENOENT, ENXIO:
                throw CoveyError(
                    .unsupported, "this host does not support tap devices: /dev/net/tun is missing",
                    remedy: "modprobe tun")
            case _: throw error.coveyError.with(context: "the VM's network interface cannot be opened")
            }
        }
    }
}
