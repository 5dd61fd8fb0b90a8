internal import CCovey
package import CoveyModel
package import CoveySystem
internal import Glibc

/// Taps of the network namespace that the calling thread is in.
package enum Tap {
    /// Opens a tap by its name. Blocks. Errors: ``ErrorCode/notFound`` where there is none, ``ErrorCode/conflict``
    /// where another program has it, ``ErrorCode/unsupported`` where the host has no taps.
    package static func open(_ name: String) throws(CoveyError) -> FileDescriptor {
        do throws(SystemError) {
            return FileDescriptor(owning: try check("TUNSETIFF", name) { covey_open_tap(name) })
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
