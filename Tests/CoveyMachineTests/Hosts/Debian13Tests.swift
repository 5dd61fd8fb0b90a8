import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("Debian 13's host software", .tags(.machine), .serialized)
struct Debian13Tests {
    @Test("a VM boots, and accepts exec and ssh, with its QEMU, firmware, e2fsprogs, kernel and OpenSSH")
    func boot() async throws {
        try await TestHost.onDebian13 { host in
            try await host.create("box")
            #expect(try await host.guest("box", "uname -r").text.contains("deb13"))
            let vmm = try #require(try host.machineProcesses(try await host.inspect("box").id).first)
            #expect(try await host.version(ofProcess: vmm).contains("version 10."))
            let user = SSHUser(host: host, folder: host.folder)
            let login = try await user.covey("ssh", "box", "--", "ls /run/covey/tools/ssh; exit 7")
            #expect(login.code == 7 && login.lines.contains("sshd-auth"), "\(login)")
        }
    }
}

@Suite("Debian 13's host software, feature by feature", .tags(.machine), .serialized)
struct LongDebian13Tests {
    @Test("ssh, shares, forks, snapshots and suspend work, with the state on a supervised etcd")
    func features() async throws {
        let packages = ["virtiofsd", "etcd-server", "etcd-client"]
        try await TestHost.onDebian13(packages: packages, configuration: "store: etcd\n") { host in
            try await host.create("box")
            try await ssh(host)
            try await share(host)
            try await savedMemory(host)
            try await hostsKernel(host)
            try await etcd(host)
        }
    }

    private func ssh(_ host: TestHost) async throws {
        let user = SSHUser(host: host, folder: host.folder)
        try #require(try await user.covey("ssh-config", "--install", "--file", user.file).code == 0)
        let terminal = try await user.program("ssh", ["-v", "-tt", "box.vm", "tty; env"])
        #expect(terminal.error.contains("remote software version OpenSSH_10."), "\(terminal)")
        #expect(terminal.text.hasPrefix("/dev/pts/") && !terminal.text.contains("NSS_WRAPPER"), "\(terminal)")
        let copied = try await user.program("scp", ["-q", user.file, "box.vm:/root/copy"])
        #expect(copied.code == 0, "\(copied)")
        #expect(try await host.guest("box", "cat /root/copy").text == readText(user.file))
    }

    private func share(_ host: TestHost) async throws {
        let directory = "\(host.folder)/shared"
        try makeFolder(directory, mode: 0o755)
        try writeFileAtomically("\(directory)/in", Array("host\n".utf8))
        try await host.create("sharer", "--share", "\(directory):/rw", "--share", "\(directory):/ro:ro")
        let id = try await host.inspect("sharer").id
        let server = try #require(try HostProcess.all().first { $0.groups.contains("/share-\(id)-") })
        #expect(server.arguments.first == "/usr/libexec/virtiofsd")
        // cp creates its target with the mode of the source.
        let script = """
            cat /ro/in; echo guest > /rw/out; touch /ro/new || echo read-only
            chmod 4755 /rw/out; touch /tmp/setuid; chmod 4755 /tmp/setuid; cp /tmp/setuid /rw/
            """
        let outcome = try await host.guest("sharer", script)
        #expect(outcome.lines == ["host", "read-only"], "\(outcome)")
        #expect(try readText("\(directory)/out") == "guest\n")
        #expect(try await runProgram("find", [directory, "-perm", "-4000"]).lines == [])
        try await host.succeed("vm", "rm", "-f", "sharer")
    }

    private func savedMemory(_ host: TestHost) async throws {
        _ = try await host.guest("box", "echo memory > /dev/shm/mark; echo disk > /root/mark")
        try await host.succeed("fork", "box", "--count", "2")
        try await host.succeed("snapshot", "create", "box", "saved")
        try await host.succeed("snapshot", "restore", "saved", "--as", "twin")
        try await host.succeed("vm", "suspend", "box")
        try await host.succeed("vm", "resume", "box")
        for name in ["box", "box-1", "box-2", "twin"] {
            let outcome = try await host.guest(name, "hostname; cat /dev/shm/mark /root/mark")
            #expect(outcome.lines == [name, "memory", "disk"], "\(outcome)")
        }
        let logs = try await runProgram("grep", ["-r", "--include=*.log", "deprecated", "\(host.root)/vms"])
        #expect(logs.lines == [])
        try await host.succeed("vm", "rm", "-f", "box-1", "box-2", "twin")
        try await host.succeed("snapshot", "rm", "saved")
    }

    /// VMs keep their kernel when the host is upgraded from Debian 12.
    private func hostsKernel(_ host: TestHost) async throws {
        try await host.succeed(
            "kernel", "import", "--name", "kept", "--no-default", host.programs.kernelPackage, limit: .seconds(180))
        let outcome = try await host.succeed("run", "--rm", "--kernel", "kept", "--cpus", "2", "busybox", "nproc")
        #expect(outcome.text == "2\n")
    }

    private func etcd(_ host: TestHost) async throws {
        let member = try #require(try host.etcdMember())
        #expect(try await host.version(ofProcess: member).contains("etcd Version: 3.5."))
        kill(member, SIGKILL)
        try await eventually("a new member serves the same state", within: .seconds(120)) {
            guard let current = try host.etcdMember(), current != member else { return false }
            return try await host.run("vm", "ls", "-q").lines == ["box"]
        }
        // The member outlives the daemon, so the state leaves it before the host is checked for leftovers.
        try await host.succeed("vm", "rm", "-f", "box")
        try await host.stopDaemon()
        try await host.succeed("system", "move", "--to", "sqlite", "--root", host.root)
        try await host.succeed("system", "uninstall", "--root", host.root)
        try host.configure("store: sqlite\n")
    }
}

extension TestHost {
    /// Runs a test with a daemon that sees Debian 13's packages, and has imported that release's kernel.
    fileprivate static func onDebian13(
        packages: [String] = [], configuration: String = "", _ body: (TestHost) async throws -> Void
    ) async throws {
        let script = "\(Programs.checkout)/scripts/debian13"
        let recipe = try readText(script) + packages.joined(separator: " ")
        let directory = try await RunCache.persistent("debian13", recipe: recipe) { staging in
            try await SoftwareScope.build([script, "unpack", staging] + packages)
            try await runScript(
                #"sed -i "s|$1|${1%.new}|" "$1/apt.conf" "$1/root/etc/apt/apt.conf.d/zz-debian13""#, staging)
        }
        // The mirror may have replaced the kernel since an earlier run.
        try await runScript(#"flock "$1" apt-get -c "$1/apt.conf" -qq update"#, directory)
        let host = try await TestHost(
            configuration: configuration, store: .given, wrapper: [script, "run", directory], templates: Soak.isOn)
        do {
            try await host.start()
            try await host.succeed("kernel", "import", "debian", limit: .seconds(300))
            try await body(host)
        } catch { Issue.record(error) }
        #expect(await host.end() == [])
    }

    /// What the binary of a running process prints for `--version`.
    fileprivate func version(ofProcess pid: Int32) async throws -> String {
        try await runProgram("env", enter + ["/proc/\(pid)/exe", "--version"]).text
    }

    fileprivate func etcdMember() throws -> Int32? {
        guard let instance = try instance() else { return nil }
        return try HostProcess.all().first { $0.program == "etcd" && $0.groups.contains("/covey-\(instance)/") }?.pid
    }
}
