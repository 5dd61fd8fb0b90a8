import CoveyModel
import CoveySystem
import Glibc
import Testing

/// `COVEY_PREVIOUS` names the directory of the latest release's programs, which `./test --soak upgrade` builds.
@Suite("A cluster of the latest release is upgraded node by node", .tags(.machine), .serialized)
struct LongClusterUpgradeTests {
    @Test("HA VMs keep running and queued tasks run once; afterwards the old data fails over and drains")
    func upgrade() async throws {
        let previous = try #require(getenv("COVEY_PREVIOUS").map { String(cString: $0) })
        try await LocalCluster.with(settings: ["COVEY": "\(previous)/covey"]) { cluster in
            let (a, b, c) = (cluster.a, cluster.b, cluster.c)
            for host in cluster.hosts {
                try await cluster.script(["off", host.name])
                try await Programs.install(from: previous, into: "\(host.root).lib")
                try await start(host)
            }
            try await cluster.form()
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            var before: [VirtualMachine] = []
            for host in [b, c] { before.append(try await createReplicated(on: host)) }
            try writeFileAtomically("\(cluster.directory)/key", Array("only-for-this-test".utf8))
            try await a.succeed(
                "backup", "store", "add", "offsite", "\(cluster.directory)/backups", "--password-file",
                "\(cluster.directory)/key")
            let backup = try await b.succeed("backup", "create", "on-b").lines.joined()
            try await a.succeed("backup", "schedule", "on-b", "--every", "1h", "--keep", "2")
            try await a.succeed("secret", "create", "password", input: Array("first".utf8))
            try await a.succeed(
                "service", "create", "--name", "web", "--node", "a", "--min-ready", "1s", "--secret",
                "PASSWORD=password", "busybox", "sleep", "3600")
            let task = "until [ $(date +%s) -ge $0 ]; do sleep 1; done; sleep 5; echo task $COVEY_TASK_INDEX"
            try await a.succeed(
                "task", "run", "-d", "--name", "batch", "--count", "12", "--parallel", "2", "busybox", "sh", "-c", task,
                "\(time(nil) + 30)")

            try await RunLedger.watch(nil) {
                for host in cluster.hosts {
                    try await upgrade(host)
                    for old in before { try await expectUndisturbed(old, through: host) }
                    guard host.name == "a" else { continue }
                    #expect(try await a.run("task", "logs", "batch.11").text.isEmpty, "tasks must still be queued")
                    try await useFeaturesOfLatestRelease(through: a)
                }
                try await a.succeed("task", "wait", "batch")
                for index in 0..<12 {
                    #expect(try await a.succeed("task", "logs", "batch.\(index)").lines == ["task \(index)"])
                    let printed = try await a.succeed("task", "inspect", "batch.\(index)", "-o", "json")
                    #expect(try Released.json(printed.bytes)["status"]?["attempts"]?.elements?.count == 1)
                }
                try await Runbook(cluster: cluster).awaitNoWarning(on: a)

                try await a.succeed("node", "drain", "b")
                try await a.succeed("node", "uncordon", "b")
                try await a.awaitReplica(of: "on-c")
                try await cluster.script(["off", "c"])
                try await a.awaitRun(after: before[1])
                for name in ["on-b", "on-c"] {
                    try await eventually("vm \(name) has its data", within: .seconds(240)) {
                        try await a.run("exec", name, "cat", "/mark", "/data/mark").lines == [name, name]
                    }
                }
            }
            try await expectBackups(backup, through: a)
        }
    }

    /// A backup of the latest release restores, and the schedule that it stored passes to the volume's next VM.
    private func expectBackups(_ backup: String, through host: LocalCluster.Host) async throws {
        try await host.succeed("backup", "restore", backup, "--as", "restored")
        #expect(try await host.succeed("exec", "restored", "cat", "/mark", "/data/mark").lines == ["on-b", "on-b"])
        try await host.succeed("rm", "-f", "on-b")
        try await host.succeed("vm", "create", "--name", "next", "--no-start", "--volume", "on-b:/data", "busybox")
        #expect(try await host.machine("next").spec.backups?.keep == 2)
    }

    /// Every node has these features, so they work while the versions are mixed.
    private func useFeaturesOfLatestRelease(through host: LocalCluster.Host) async throws {
        try await host.succeed("vm", "set", "on-b", "--cluster-port", "8080:80")
        try await host.succeed("secret", "rotate-key")
        try await host.succeed("service", "update", "web", "-e", "VERSION=2")
        let replicas = try await host.succeed("vm", "ls", "-q", "-l", "covey.service=web").lines
        try #require(replicas.count == 1, "\(replicas)")
        #expect(try await host.succeed("exec", replicas[0], "sh", "-c", "echo $VERSION $PASSWORD").lines == ["2 first"])
    }

    /// Starts a host's daemon from the programs that are installed on it.
    private func start(_ host: LocalCluster.Host) async throws {
        var own = host.cluster
        own.settings["COVEY"] = "\(host.root).lib/covey"
        try await LocalCluster.Host(cluster: own, name: host.name, address: host.address).start()
    }

    private func createReplicated(on host: LocalCluster.Host) async throws -> VirtualMachine {
        let name = "on-\(host.name)"
        try await host.succeed("volume", "create", name, "--size", "64M")
        try await host.succeed(
            "vm", "create", "--name", name, "--ha", "--replicate", "5s", "--volume", "\(name):/data", "busybox")
        try await host.succeed("exec", name, "sh", "-c", "echo \(name) > /mark; echo \(name) > /data/mark; sync")
        try await host.awaitReplica(of: name)
        return try await host.machine(name)
    }

    /// As the package does it: the guard becomes the new program with its VMs, and the daemon is replaced.
    private func upgrade(_ host: LocalCluster.Host) async throws {
        try await Programs.install(from: host.cluster.programs.folder, into: "\(host.root).lib")
        let all = try HostProcess.all().filter {
            $0.program == "covey-guard" && $0.arguments.contains("\(host.root)/run")
        }
        for process in all where !all.contains(where: { $0.pid == process.parent }) { kill(process.pid, SIGHUP) }
        try await host.stop()
        try await start(host)
        try await host.cluster.awaitVoters(host)
    }

    private func expectUndisturbed(_ old: VirtualMachine, through host: LocalCluster.Host) async throws {
        let name = old.metadata.name
        try await host.awaitReplica(of: name)
        #expect(try RunLedger.vmms(of: old.metadata.id) == [old.status.pid])
        #expect(try await host.succeed("exec", name, "cat", "/data/mark").lines == [name])
    }
}
