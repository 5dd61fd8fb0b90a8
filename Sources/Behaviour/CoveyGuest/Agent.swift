internal import CCovey
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// The whole agent, as the first program of a machine.
package enum Agent {
    /// Boots the machine and serves its host; returns only where that is impossible.
    package static func main() -> Int32 {
        if CommandLine.arguments.count > 1, CommandLine.arguments[1] == GuestStreamRequest.copyProgram {
            covey_ignore_broken_pipes()
            covey_raise_limits()
            return CopyProcess.main(Array(CommandLine.arguments.dropFirst(2)))
        }
        if CommandLine.arguments.count == 3, CommandLine.arguments[1] == FileServer.argument {
            covey_ignore_broken_pipes()
            return FileServer.main(defaultUser: CommandLine.arguments[2])
        }
        if CommandLine.arguments.count == 2, CommandLine.arguments[1] == KeeperCommand.argument {
            covey_ignore_broken_pipes()
            covey_raise_limits()
            return KeeperProgram.main()
        }
        guard getpid() == 1 else {
            agentLog("this program must run as the first process of a VM")
            return 2
        }
        covey_ignore_broken_pipes()
        covey_raise_limits()
        let boot = MachineBoot.run()
        do throws(SystemError) {
            try serve(hello(after: boot), on: MachineBoot.openChannel(), besideInit: nil)
        } catch {
            agentLog("\(error)")
        }
        // Without its channel the machine is of no use to anybody.
        sync()
        MachineInit.endMachine(.powerOff)
        return 1
    }

    /// Serves again where an agent beside an image's own init was killed: nothing is known of what that one started.
    static func takeOver(_ configuration: GuestConfiguration) {
        let hello = GuestHello(
            abilities: abilities, agentVersion: CoveyVersion.current, bootID: MachineBoot.bootID,
            kernelRelease: MachineBoot.kernelRelease, configured: true, ready: true)
        do throws(SystemError) {
            try serve(hello, on: MachineBoot.openChannel(), besideInit: configuration)
        } catch {
            agentLog("\(error)")
        }
    }

    /// Serves as a member that has joined a kernel.
    static func serve(member boot: MachineBoot, on channel: consuming FileDescriptor) {
        do throws(SystemError) {
            try serve(hello(after: boot), on: channel, besideInit: nil)
        } catch {
            agentLog("\(error)")
        }
    }

    private static func hello(after boot: MachineBoot) -> GuestHello {
        GuestHello(
            abilities: abilities, agentVersion: CoveyVersion.current, bootID: MachineBoot.bootID,
            kernelRelease: MachineBoot.kernelRelease, timings: boot.timings, problem: boot.problem)
    }

    private static let abilities: GuestAbilities = [
        .exec, .terminal, .clock, .shutdown, .imageInit, .mounts, .shares, .network, .figures,
        .certificates, .readiness, .copy, .dial, .shell, .growth, .identity, .files, .health, .hold,
        .plugging, .fork, .runtime, .warmUp, .flush, .containers, .sandboxes, .sharedKernels, .secrets, .room,
        .trust, .confinement,
    ]

    private static func serve(
        _ hello: GuestHello, on channel: consuming FileDescriptor, besideInit: GuestConfiguration?
    ) throws(SystemError) {
        let loop = try EventLoop()
        let duties = MachineInit(loop: loop, besideInit: besideInit)
        let server = try AgentServer(
            loop: loop, link: channel, hello: hello, duties: duties, configured: besideInit)
        duties.server = server
        try duties.begin()
        try server.begin()
        try loop.run()
    }
}
