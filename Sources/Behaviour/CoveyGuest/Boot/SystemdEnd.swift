internal import CoveySystem
internal import Glibc

/// Has systemd end the machine by a reset where its VMM knows no other end: a power-off would halt the CPUs, and the VMM
/// would stay. Source: systemd.unit(5), `SuccessAction=` and `RebootArgument=`.
struct SystemdEnd {
    /// Says of a reset that it is a power-off.
    private static let argument = "covey-power-off"
    private let folder: String

    /// `folder` is where systemd keeps what lasts until the next boot.
    init(_ folder: String = "/run/systemd") { self.folder = folder }

    /// Writes what systemd reads when it begins.
    func prepare() throws(SystemError) {
        for service in ["systemd-poweroff", "systemd-halt"] {
            let place = "\(folder)/system/\(service).service.d"
            try makeFolder(place, mode: 0o755)
            let text = "[Unit]\nSuccessAction=reboot-force\nRebootArgument=\(SystemdEnd.argument)\n"
            try writeFileAtomically("\(place)/covey.conf", Array(text.utf8), mode: 0o644)
        }
        // The power button of such a machine.
        for units in ["/usr/lib/systemd/system", "/lib/systemd/system"] where fileExists("\(units)/poweroff.target") {
            let button = "\(folder)/system/ctrl-alt-del.target"
            try removeFile(button)
            try check("symlink", button) { symlink("\(units)/poweroff.target", button) }
            return
        }
    }

    /// Whether the reset that systemd is about to do is a power-off.
    var isPowerOff: Bool { (try? readText("\(folder)/reboot-param"))?.trimmed == SystemdEnd.argument }
}
