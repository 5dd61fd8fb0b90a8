import CoveyModel
import CoveySystem
import Testing

@Suite("A host with ufw", .tags(.machine), .serialized)
struct UFWTests {
    /// Unpacks Debian's ufw, which is never installed, and returns the command that loads its default rules.
    private func unpack(into directory: String) async throws -> String {
        let script = """
            mkdir \(directory); cd \(directory)
            apt-get -q download ufw
            dpkg-deb -x ufw_*.deb .
            [ -e lib ] || ln -s usr/lib lib
            cp usr/share/ufw/iptables/*.rules etc/ufw/
            echo ENABLED=yes > etc/ufw/ufw.conf
            sed -i '/^IPT_SYSCTL=/d; /^IPT_MODULES=/d' etc/default/ufw
            """
        let outcome = try await runProgram("sh", ["-ec", script])
        try #require(outcome.code == 0, "\(outcome)")
        return "\(directory)/lib/ufw/ufw-init --rootdir \(directory) --datadir \(directory)"
    }

    @Test("after doctor --fix a VM has network, DNS and published ports, also after a reload")
    func fix() async throws {
        try await NetworkTests.with(templates: false) { host, network in
            let ufw = try await unpack(into: "\(host.folder)/ufw")
            try await network.succeed("\(ufw) start")
            try network.answer(["web.example": ["203.0.113.1"]])
            try await host.create("one", "-p", "0.0.0.0:8080:80")
            try await host.serve("one", "served")
            let blocked = try await host.guest(
                "one", "timeout 1 nslookup web.example & timeout 1 wget -qO- http://203.0.113.1/; wait")
            #expect(!blocked.text.contains("203.0.113.1"), "\(blocked)")
            // The doctor acts on its own network namespace.
            let doctor = "\(host.programs.covey) doctor --host \(host.socket)"
            let report = try await network.run(doctor)
            #expect(report.text.contains("blocks network access or DNS"), "\(report)")

            let fixed = try await network.run("\(doctor) --fix")
            #expect(fixed.error.contains("added iptables rules"), "\(fixed)")
            #expect(fixed.text.contains("no iptables default policy blocks VMs"), "\(fixed)")
            for step in ["true", "\(ufw) force-reload"] {
                try await network.succeed(step)
                let fetched = try await host.guest("one", "timeout 20 wget -qO- http://web.example/")
                #expect(fetched.text == "203.0.113.1 from 198.51.100.2\n", "\(fetched)")
                let served = try await network.runOutside("curl -sS --noproxy '*' http://198.51.100.2:8080/x")
                #expect(served.text == "served\n", "\(served)")
            }
            try await host.succeed("vm", "set", "one", "--egress", "http://web.example")
            #expect(try await host.guest("one", "timeout 20 wget -qO- http://web.example/").code == 0)
            let log = try await host.succeed("vm", "connections", "one").lines
            #expect(log.contains { $0.contains("http") && $0.contains("allowed") }, "the egress proxy: \(log)")
        }
    }
}
