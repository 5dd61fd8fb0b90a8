import CoveyModel
import Testing

@Suite("Quotas count real bytes on a node", .tags(.machine))
struct ImageQuotaTests {
    private static let files = """
        cd "$1"
        mkdir -p root/bin && cp /bin/busybox root/bin/sh
        truncate -s 12G big.ext4 && mke2fs -q -t ext4 -O ^has_journal -N 2048 -d root big.ext4
        yes | head -c 48M >root/data
        tar -C root --zstd -cf z.tar.zst .
        mke2fs -q -t ext4 -d root z.ext4 80M
        qemu-img convert -c -O qcow2 z.ext4 z.qcow2
        zstd -q --rm z.ext4
        """

    @Test("a compressed upload and a task's files stop at the storage quota, and a large image at the disk quota")
    func images() async throws {
        try await TestHost.with(kernel: true, networking: false) { host in
            try await runScript(Self.files, host.folder)
            try await host.succeed("kernel", "share")
            try await host.succeed("tenant", "create", "t")
            try await host.succeed("quota", "set", "t", "--storage", "24M", "--disk", "10G")
            func register(_ file: String, _ options: String...) async throws -> Outcome {
                try await host.run(
                    ["image", "register", "--tenant", "t", "own", "\(host.folder)/\(file)", "--init", "none"] + options,
                    limit: .seconds(300))
            }
            for file in ["z.tar.zst", "z.ext4.zst", "z.qcow2"] {
                let outcome = try await register(file)
                #expect(outcome.code == 7 && outcome.error.contains("storage quota"), "\(file): \(outcome)")
                #expect(try await host.succeed("image", "ls", "--tenant", "t", "-q").lines == [])
            }
            // The first run may find the image still building, and the second finds it ready.
            try #require(try await register("big.ext4", "--detach").code == 0)
            for _ in 0..<2 {
                let outcome = try await host.run("run", "--tenant", "t", "--rm", "own", "true", limit: .seconds(300))
                #expect(outcome.code == 125 && outcome.error.contains("disk quota"), "\(outcome)")
                try await eventually("the VM is gone") {
                    try await host.succeed("ps", "--tenant", "t", "-a", "-q").lines == []
                }
            }
            try await host.succeed("image", "rm", "--tenant", "t", "own")

            let task = try await host.run(
                "task", "run", "--tenant", "t", "--name", "job", "--collect", "/out", "busybox", "sh", "-c",
                "yes | head -c 30000000 >/out", limit: .seconds(300))
            #expect(task.code != 0 && task.error.contains("storage quota"), "\(task)")
            try await host.succeed("task", "rm", "--tenant", "t", "job")
        }
    }
}
