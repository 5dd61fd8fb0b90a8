internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// A command that works on the daemon's files or host, and so runs in `covey-daemon`.
protocol HostCommand {}

/// `covey-daemon`, which is installed beside `covey` on hosts that run VMs.
package enum DaemonExecutable {
    static let name = "covey-daemon"
    /// Every ``HostCommand`` has one of these in its path. Other lines do not pay for finding their command twice.
    static let words = ["daemon", "doctor", "system", "set-address", "restore"]

    static var missing: CoveyError {
        CoveyError(
            .unsupported, "this command needs \(name), which is not installed beside covey",
            remedy: "run it on the daemon's host, or install the whole package here")
    }

    /// Executes it with this process's arguments, if they name a ``HostCommand`` and it is installed.
    ///
    /// It must be called on the main thread, whose signal mask and parent-death signal the new program inherits.
    ///
    /// - Returns: The exit code if it cannot be executed; nil if this program is to continue.
    package static func replaceProcess(ifNeededBy arguments: [String]) -> Int32? {
        guard arguments.contains(where: words.contains), Invocation(arguments).command is any HostCommand.Type,
            let own = try? linkTarget("/proc/self/exe")
        else { return nil }
        let path = "\(parentFolder(own))/\(name)"
        guard fileExists(path) else { return nil }
        execv(path, CommandLine.unsafeArgv)
        let error = SystemError("execv", path).coveyError
        Standard.error(ErrorText.lines(error))
        return error.code.exitCode
    }
}
