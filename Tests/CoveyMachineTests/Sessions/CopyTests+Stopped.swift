import CoveySystem
import Glibc
import Testing

extension CopyTests {
    @Test(
        "a finished job's files are copied in and out, also after a daemon kill, and the job does not run again",
        .host(templates: false))
    func stopped() async throws {
        let host = try await TestHost.current()
        try await host.succeed("volume", "create", "results", "--size", "32M")
        let job = try await host.run(
            "run", "--name", "job", "--volume", "results:/data", "busybox", "--", "sh", "-c",
            "echo ran >> /result; fallocate -l 9G /big && stat -f -c %c /; exit 3")
        #expect(job.code == 3 && job.text == "655360\n", "\(job)")
        try await host.succeed("cp", "job:/result", "job:/data/copy")
        let id = try await host.inspect("job").id
        let before = try await host.succeed("vm", "inspect", "job", "-o", "json").text
        let console = try await host.succeed("logs", "--console", "job").text

        let copy = try Child(
            ["/bin/sh", "-c", "sleep 120 | \"$0\" cp - job:/data", host.programs.covey],
            environment: ["COVEY_HOST": host.socket], log: "\(host.folder)/stopped.log")
        // This copy shares the guest of the one that never ends, so the guest is up when it returns.
        try await eventually("the copy guest is launched") { try !host.machineProcesses(id).isEmpty }
        try await host.succeed("cp", "job:/result", "\(host.folder)/result")
        try await host.killDaemon()
        _ = kill(-copy.pid, SIGKILL)
        _ = try await copy.end(within: .seconds(20))
        try await host.start()

        try await host.succeed("cp", "job:/data/copy", "\(host.folder)/from-volume")
        #expect(try readText("\(host.folder)/result") + readText("\(host.folder)/from-volume") == "ran\nran\n")
        #expect(try host.machineProcesses(id).isEmpty)
        #expect(try await host.succeed("vm", "inspect", "job", "-o", "json").text == before)
        #expect(try await host.succeed("logs", "job").text == job.text)
        #expect(try await host.succeed("logs", "--console", "job").text == console)
        let hint = try await host.run("exec", "job", "--", "true").error
        #expect(hint.contains("covey cp job:") && !hint.contains("vm start"), "\(hint)")
        try await host.succeed("vm", "rm", "job")
        try await host.succeed("volume", "rm", "results")
    }
}
