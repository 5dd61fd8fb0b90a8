import CoveyModel
import CoveySystem
import Testing

@Suite("Several queues in a cluster of real daemons", .tags(.machine))
struct LongMultiQueueTests {
    @Test("a VM has a queue for each vCPU after a template, a fork, a suspend, a daemon's restart and a migration")
    func life() async throws {
        try await LocalCluster.with(settings: ["COVEY_QEMU_MULTI_QUEUE": "on", "COVEY_MACHINE_BOOT_TEMPLATES": "4"]) {
            cluster in
            try await cluster.form()
            let a = cluster.a
            try await a.succeed("kernel", "import", cluster.programs.kernelPackage)
            func expectQueues(_ count: Int, in name: String) async throws {
                // Traffic from each vCPU takes that vCPU's queue.
                let script = """
                    for cpu in $(seq 0 \(count - 1)); do
                        taskset -c $cpu ping -4 -c 1 -W 60 peer.vm >/dev/null
                        taskset -c $cpu dd if=/dev/urandom of=/data$cpu bs=1M count=2 conv=fsync 2>/dev/null
                    done
                    ls -d /sys/class/net/eth0/queues/tx-* | wc -l
                    ls /sys/block/vda/mq | wc -l
                    """
                let seen = try await a.succeed("exec", name, "--", "sh", "-ec", script).lines
                #expect(seen == ["\(count)", "\(count)"], "\(name)")
            }

            try await a.succeed("vm", "create", "--name", "peer", "--node", "a", "busybox")
            try await expectQueues(1, in: "peer")
            try await eventually("a VM starts from a template", within: .seconds(300)) {
                _ = try await a.run("rm", "-f", "web")
                try await a.succeed("vm", "create", "--name", "web", "--node", "a", "--cpus", "2", "busybox")
                try await expectQueues(2, in: "web")
                return try await a.machine("web").status.timeline.contains { $0.stage == "template" }
            }
            try await a.stop()
            try await a.start()
            try await expectQueues(2, in: "web")
            try await a.succeed("fork", "web", "--name", "copy")
            try await expectQueues(2, in: "copy")
            try await a.succeed("vm", "suspend", "web")
            try await a.succeed("vm", "resume", "web")
            try await expectQueues(2, in: "web")
            try await a.succeed("vm", "migrate", "web", "--to", "b", "--mode", "live")
            try await expectQueues(2, in: "web")
            try await a.succeed("rm", "-f", "web", "copy", "peer")
        }
    }
}
