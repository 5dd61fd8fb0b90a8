internal import CoveyGuestProtocol
internal import CoveyModel
internal import Glibc

/// An image's own service in a VM without an init: `/etc/covey/boot` runs as root, beside the VM's command. A
/// confined container could write that file, and so has none.
enum BootHook {
    private static let path = "/etc/covey/boot"

    static func start(_ defaults: ProgramDefaults) {
        guard getpid() == 1, defaults.confinement?.isActive != true, access(path, X_OK) == 0 else { return }
        let program = Program(arguments: ["/bin/sh", "-c", "exec \(path) >/dev/console 2>&1"])
        do throws(LaunchFailure) {
            let launched = try launch(
                GuestExecRequest(id: "boot", program: program),
                ProgramDefaults(
                    environment: defaults.environment, resetsOOMScore: defaults.resetsOOMScore, trust: defaults.trust))
            for case let descriptor? in [launched.output, launched.error, launched.pidfd] { close(descriptor) }
        } catch {
            agentLog("\(path): \(error.exit)")
        }
    }
}
