import CoveyModel
import CoveySystem
import Glibc
import Testing

/// A user of the host who is not root.
private let user: UInt32 = 54_321
/// The group `users`, whose members may use the daemon here.
private let group: UInt32 = 100

extension TestHost {
    /// Runs `covey` as a user who is not root.
    fileprivate func asUser(_ arguments: String...) async throws -> Outcome {
        try await runProgram(
            "setpriv",
            ["--reuid", "\(user)", "--regid", "\(group)", "--clear-groups", programs.covey] + arguments,
            environment: ["COVEY_HOST": socket])
    }

    /// A folder of the user's, with a file of root's alone in it.
    fileprivate func makeShared(_ name: String) throws -> String {
        let path = "\(folder)/\(name)"
        try makeFolder(path, mode: 0o755)
        try check("chown", path) { chown(path, user, group) }
        try writeFileAtomically("\(path)/of-root", Array("secret\n".utf8), mode: 0o600)
        return path
    }

    /// The pids of what serves a machine's folders.
    fileprivate func servers(_ id: String) throws -> [Int32] {
        try HostProcess.all().filter { $0.groups.contains("/share-\(id)-") }.map(\.pid)
    }

    fileprivate func share(_ name: String, is state: String?) async throws -> Bool {
        try await inspect(name).status.conditions.first { $0.type == "Shares" }?.state == state
    }
}

private func owner(_ path: String) throws -> [UInt32] {
    var information = stat()
    try check("lstat", path) { lstat(path, &information) }
    return [information.st_uid, information.st_gid]
}

@Suite("Shared folders in machines", .tags(.machine), .serialized, .host("socket:\n  group: users\n"))
struct ShareTests {
    @Test(
        "both sides see each other's files, with the caller as owner and the caller's reach, also without a daemon, until the machine is gone"
    )
    func live() async throws {
        let host = try await TestHost.current()
        let (shared, readOnly) = (try host.makeShared("work"), try host.makeShared("read"))
        let made = try await host.asUser(
            "vm", "create", "--name", "live", "--share", "\(shared):/src/deep", "--share", "\(readOnly):/read:ro",
            "busybox")
        #expect(made.code == 0, "\(made)")
        let id = try await host.inspect("live").id
        let spec = try await host.succeed("vm", "inspect", "live", "-o", "json").text
        #expect(spec.contains("\"hostPath\": \"\(shared)\"") && spec.contains("\"uid\": \(user)"))
        try writeFileAtomically("\(shared)/from-host", Array("host\n".utf8), mode: 0o644)
        let seen = try await host.succeed(
            "exec", "live", "--", "sh", "-c",
            """
            cat /src/deep/from-host
            echo guest > /src/deep/from-guest; mkdir /src/deep/folder
            cat /src/deep/of-root 2>/dev/null || echo closed
            chmod 4755 /src/deep/from-guest 2>/dev/null || echo no setuid
            echo x > /read/x 2>/dev/null || echo refused
            mount -o remount,rw /read 2>/dev/null; echo x > /read/x 2>/dev/null || echo refused
            rm -f /read/of-root 2>/dev/null || echo refused
            """)
        #expect(seen.lines == ["host", "closed", "no setuid", "refused", "refused", "refused"], "\(seen)")
        #expect(try readText("\(shared)/from-guest") == "guest\n")
        for name in ["from-guest", "folder"] { #expect(try owner("\(shared)/\(name)") == [user, group], "\(name)") }
        #expect(try listFolder(readOnly) == ["of-root"])

        let servers = try host.servers(id)
        _ = try await host.succeed(
            "exec", "-d", "live", "--", "sh", "-c",
            "while [ ! -e /src/deep/stop ]; do echo x >> /src/deep/log; usleep 50000; done; echo done > /src/deep/end"
        )
        try await eventually("the guest writes") { fileExists("\(shared)/log") }
        try await host.killDaemon()
        let before = try readFile("\(shared)/log").count
        try await eventually("the guest writes without a daemon") { try readFile("\(shared)/log").count > before + 10 }
        try await host.start()
        try await host.ready("live")
        #expect(try host.servers(id) == servers)
        try writeFileAtomically("\(shared)/stop", [])
        try await eventually("the guest sees what the host makes") { fileExists("\(shared)/end") }
        #expect(try await host.share("live", is: nil))

        try await host.succeed("vm", "rm", "-f", "live")
        #expect(try host.servers(id).isEmpty)
        #expect(try host.leftOfMachines() == [])
        #expect(fileExists("\(shared)/from-guest"))
    }

    @Test("a server that is killed is said; the machine goes on, can be restarted, and has the folder again")
    func lost() async throws {
        let host = try await TestHost.current()
        let shared = try host.makeShared("lost")
        try await host.succeed("vm", "create", "--name", "lost", "--share", "\(shared):/src", "busybox")
        let machine = try await host.inspect("lost")
        for pid in try host.servers(machine.id) { _ = kill(pid, SIGKILL) }
        try await eventually("the loss is said") { try await host.share("lost", is: "false") }
        #expect(try await host.succeed("exec", "lost", "--", "echo", "here").text == "here\n")
        #expect(try host.machineProcesses(machine.id) == [machine.status.pid])
        try await host.succeed("vm", "restart", "lost")
        try await host.ready("lost", generation: machine.status.runGeneration + 1)
        try await host.succeed("exec", "lost", "--", "touch", "/src/again")
        #expect(try owner("\(shared)/again") == [0, 0])
        #expect(try await host.share("lost", is: nil))
        try await host.succeed("vm", "rm", "-f", "lost")
    }

    @Test("what is no folder to the caller, or has no place in the machine, gets one clear error, and nothing is made")
    func badInput() async throws {
        let host = try await TestHost.current()
        let machines = try await host.succeed("vm", "ls", "-q").lines
        let shared = try host.makeShared("bad")
        try makeFolder("\(host.folder)/closed", mode: 0o700)
        try check("symlink") { symlink("\(host.folder)/closed", "\(shared)/link") }
        let wrong: [(share: [String], code: Int32)] = [
            (["\(host.folder)/missing:/src"], 3), (["/dev/null:/src"], 2), (["\(host.folder)/closed:/src"], 6),
            (["\(shared)/link:/src"], 6), (["\(shared):/"], 2), (["\(shared):work"], 2),
            (["\(shared):/proc/x"], 2), (["\(shared):/a", "/tmp:/a/"], 2), ([shared], 2), ([":/a"], 2),
        ]
        for (shares, code) in wrong {
            let options = shares.flatMap { ["--share", $0] }
            let outcome = try await runProgram(
                "setpriv",
                ["--reuid", "\(user)", "--regid", "\(group)", "--clear-groups", host.programs.covey, "vm", "create"]
                    + options + ["busybox"], environment: ["COVEY_HOST": host.socket])
            #expect(outcome.code == code && outcome.error.hasPrefix("error: "), "\(shares): \(outcome)")
        }
        let driver = try await host.asUser(
            "vm", "create", "--driver", "firecracker", "--share", "\(shared):/a", "busybox")
        #expect(driver.isClearError && driver.error.contains("qemu"), "\(driver)")
        #expect(try await host.succeed("vm", "ls", "-q").lines == machines)

        // Taken away between creation and start: found out with the user's rights, when the machine starts.
        #expect(
            try await host.asUser(
                "vm", "create", "--no-start", "--name", "late", "--share", "\(shared):/a", "busybox"
            ).code == 0)
        try check("chmod") { chmod(shared, 0o700) }
        try check("chown") { chown(shared, 0, 0) }
        let late = try await host.run("vm", "start", "late")
        #expect(
            late.isClearError && late.error.contains("user \(user) may not read the directory \(shared)"), "\(late)")
        try removeTree(shared)
        let gone = try await host.run("vm", "start", "late")
        #expect(gone.isClearError && gone.error.contains("the directory \(shared) does not exist"), "\(gone)")
        try await host.succeed("vm", "rm", "late")
    }

    @Test("a folder is named as the shell names it, and root shares what root reaches")
    func relative() async throws {
        let host = try await TestHost.current()
        let outcome = try await host.succeed(
            "run", "--rm", "--share", "./docs/..:/src:ro", "busybox", "--", "sh", "-c",
            "test -f /src/Package.swift && mount | grep ' /src '")
        #expect(outcome.text.contains("type virtiofs (ro"), "\(outcome)")
    }
}
