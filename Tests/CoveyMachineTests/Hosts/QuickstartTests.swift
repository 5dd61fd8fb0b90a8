import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("quickstart with a package", .tags(.machine))
struct QuickstartTests {
    @Test("it installs a package's programs and runs a VM, and refuses a file that is not a Covey package")
    func fromPackage() async throws {
        try await TestHost.with(kernel: true, templates: false) { host in
            // With a kernel and a small image named debian, quickstart needs no downloads.
            let tree = "\(host.folder)/tree"
            try await ImageSourceTests.makeTree(tree)
            try writeFileAtomically("\(tree)/etc/os-release", Array("ID=small\n".utf8), mode: 0o644)
            try await host.succeed("image", "register", "debian", tree)
            try await host.stopDaemon()

            for file in ["\(tree)/etc/os-release", host.programs.kernelPackage] {
                let refused = try await quickstart(host, file)
                #expect(refused.code == 1 && refused.error.contains("is not a Covey package"), "\(refused)")
            }
            let built = try await runScript(
                #"COVEY_BUILD="$1" COVEY_DEB_COMPRESSION=none scripts/build-deb "$2""#, host.programs.folder,
                host.folder)
            let file = try #require(built.lines.last)
            try await runScript(#"cd "$1"; sha256sum --check --strict "$2.sha256""#, host.folder, file)
            let installed = try await quickstart(host, file)
            #expect(installed.code == 0 && installed.lines.contains("ID=small"), "\(installed)")

            let damage =
                #"cd "$1"; dpkg-deb -R "$2" bad; cp /bin/false bad/usr/lib/covey/covey; dpkg-deb -Znone -b bad"#
            try await runScript(damage, host.folder, file)
            let broken = try await quickstart(host, "\(host.folder)/bad.deb")
            #expect(broken.code == 1 && broken.error.contains("do not run on this host"), "\(broken)")

            let recorded = try readText("\(host.root)/daemon.pid")
            let pid = try #require(Int32(recorded.dropLast()))
            try #require(try linkTarget("/proc/\(pid)/exe") == "\(host.root)/lib/covey-daemon")
            _ = kill(pid, SIGTERM)
            try await eventually("its daemon has exited") { ProcessFacts(pid: pid)?.isZombie != false }
        }
    }

    private func quickstart(_ host: TestHost, _ file: String) async throws -> Outcome {
        try await runProgram(
            "env", host.enter + ["\(Programs.checkout)/quickstart", "--package", file],
            environment: ["COVEY_ROOT": host.root, "COVEY_MACHINE_BOOT_TEMPLATES": "0"], limit: .seconds(300))
    }
}
