import CoveyModel
import CoveySystem
import Testing

/// An image with Debian's cloud-init, built from packages: too long for the gate, and run by a soak.
@Suite("cloud-init", .tags(.machine), .serialized)
struct LongCloudInitTests {
    private static let userData = """
        #cloud-config
        locale: C.UTF-8
        write_files:
        - path: /etc/shop/opening
          permissions: "0640"
          content: |
            from nine to five
        users:
        - name: ann
          shell: /bin/sh
        runcmd:
        - [sh, -c, "echo $(hostname) >> /root/runs"]
        final_message: "all done"
        """

    @Test("what --user-data says is done at the first boot and no other, and the machine's network stays as it is")
    func userData() async throws {
        let folder = "/tmp/cvy-ci-\(UInt32.random(in: .min ... .max))"
        try makeFolder(folder)
        do { try await body("\(folder)/image.ext4") } catch { Issue.record("\(error)") }
        try removeTree(folder)
    }

    /// The network of the machine knows no mirror of Debian: the image is built where there is one.
    private func body(_ image: String) async throws {
        try await TestHost.with(networking: false) { host in
            try await host.succeed(
                "image", "build", "debian", "--name", "cloudy", "--package", "cloud-init", "--package", "iproute2",
                limit: .seconds(600))
            let files = try await runProgram(
                "sh", ["-c", "cp --sparse=always \(host.root)/images/*/root.ext4 \(image)"])
            try #require(files.code == 0, "\(files)")
        }
        try await NetworkTests.with { host, network in
            try await host.succeed("image", "register", "cloudy", image, limit: .seconds(300))
            try network.answer(["web.example": ["203.0.113.1"]])
            try writeFileAtomically("\(host.folder)/user-data", Array(Self.userData.utf8), mode: 0o600)
            try await host.succeed(
                "vm", "create", "--name", "shop", "--memory", "512M", "--user-data", "\(host.folder)/user-data",
                "--timeout", "10m", "cloudy", limit: .seconds(620))
            // Its last stage is a job of the boot, and so is over when systemd says that it is up.
            let status = try await host.run("exec", "shop", "--", "cloud-init", "status", "--long")
            #expect(status.text.contains("status: done") && status.text.contains("NoCloud"), "\(status)")
            #expect(try await made(host) == ["from nine to five", "640", "ann", "shop", "shop"])
            let before = try await addresses(host)
            let reached = try await host.succeed(
                "exec", "shop", "--", "python3", "-c",
                "import urllib.request as r; print(r.urlopen('http://web.example/', timeout=20).read().decode())",
                limit: .seconds(60))
            #expect(reached.text.hasPrefix("203.0.113.1 from "), "\(reached)")

            try await host.succeed("vm", "restart", "--timeout", "10m", "shop", limit: .seconds(620))
            try await host.ready("shop", generation: 2, within: .seconds(300))
            try await eventually("cloud-init has ended", within: .seconds(120)) {
                try await host.run("exec", "shop", "--", "cloud-init", "status").text == "status: done\n"
            }
            #expect(try await made(host) == ["from nine to five", "640", "ann", "shop", "shop"])
            #expect(try await addresses(host) == before)
            try await host.succeed("vm", "rm", "-f", "shop")
        }
    }

    /// What the file asks for, as the machine has it.
    private func made(_ host: TestHost) async throws -> [String] {
        let script = """
            cat /etc/shop/opening; stat -c %a /etc/shop/opening; id -un ann; cat /root/runs; hostname
            """
        return try await host.succeed("exec", "shop", "--", "sh", "-c", script).lines
    }

    /// The machine's addresses and routes, as its kernel has them.
    private func addresses(_ host: TestHost) async throws -> [String] {
        let script = "ip -o address show scope global | awk '{ print $2, $4 }'; ip route; cat /etc/resolv.conf"
        return try await host.succeed("exec", "shop", "--", "sh", "-c", script).lines
    }
}
