internal import CoveyCLI
internal import Glibc

@main
struct CoveyProgram {
    static func main() async {
        // A peer that is gone is an error of the call, not the end of the program.
        signal(SIGPIPE, SIG_IGN)
        if let code = CommandLineProgram.refuseArgumentsThatAreNotText() { exit(code) }
        let arguments = Array(CommandLine.arguments.dropFirst())
        if let code = DaemonExecutable.replaceProcess(ifNeededBy: arguments) { exit(code) }
        exit(await CommandLineProgram.run(arguments: arguments))
    }
}
