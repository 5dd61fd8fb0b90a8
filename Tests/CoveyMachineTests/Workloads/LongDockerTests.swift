import Testing

@Suite("Docker inside a VM", .tags(.machine))
struct LongDockerTests {
    @Test(
        "dockerd runs a container, and every difference between it and a VM is in the manual", .host(networking: false))
    func dockerd() async throws {
        let host = try await TestHost.current()
        let (root, long) = ("\(host.folder)/docker", Duration.seconds(900))
        try await SoftwareScope.build(["\(SoftwareScope.scripts)/base.sh", root, "docker.io"])
        try await host.succeed("image", "register", "docker", root, "--init", "none", limit: long)
        try await host.succeed(
            "run", "-d", "--name", "engine", "-m", "1G", "--tmpfs", "/run:exec", "--volume", "docker:/var/lib/docker",
            "docker", "sh", "-c",
            "containerd & until [ -S /run/containerd/containerd.sock ]; do sleep 1; done; exec dockerd")
        let script = """
            until [ -S /run/docker.sock ]; do sleep 2; done
            tar -c -C / --one-file-system --exclude='usr/*bin/docker*' --exclude='usr/bin/containerd*' \
                --exclude=usr/bin/ctr --exclude=usr/bin/runc --exclude=gconv --exclude=perl-base \
                --exclude=usr/share --exclude=usr/lib/modules bin etc lib lib64 usr tmp | docker import - probe
            """
        try await host.succeed("exec", "engine", "sh", "-ec", script, limit: long)
        for uid in ["0", "33"] {
            let run = ["run", "--rm", "--init", "--hostname", "probe", "-u", uid, "-e", "PROBED=1"]
            let theirs = try await host.run(["exec", "engine", "docker"] + run + ["probe", "probe.sh"], limit: long)
            let ours = try await host.run(run + ["docker", "probe.sh"])
            try #require(theirs.code == 0 && ours.code == 0, "\(theirs) \(ours)")
            #expect(ProbeReport(theirs).values["mount:/"] == "overlay")
            let undocumented = try ProbeReport(ours).undocumentedDifferences(from: ProbeReport(theirs))
            #expect(undocumented == [])
        }
        try await host.succeed("stop", "--timeout", "60s", "engine")
        #expect(try await host.inspect("engine").status.exitCode == 0)
    }
}
