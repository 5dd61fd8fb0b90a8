internal import CBuild
internal import CoveyCLI
internal import CoveyProxy
internal import CoveyShares
internal import Glibc

/// The daemon, and the commands that work on its files. `covey` executes it with its own arguments.
@main
struct DaemonMain {
    /// The commit that the program was built from; nil where the build did not know.
    static var commit: String? {
        let text = String(cString: covey_commit())
        return text.isEmpty ? nil : text
    }

    static func main() async {
        // A peer that is gone is an error of the call, not the end of the program.
        signal(SIGPIPE, SIG_IGN)
        if let code = CommandLineProgram.refuseArgumentsThatAreNotText() { exit(code) }
        let arguments = Array(CommandLine.arguments.dropFirst())
        if arguments == [ProxyProgram.argument] { exit(await ProxyProgram.run()) }
        if arguments == [DirectoryProgram.argument] { exit(DirectoryProgram.run()) }
        exit(
            await CommandLineProgram.run(
                arguments: arguments, offline: OfflineProgram.actions))
    }
}
