import CoveyModel
import CoveySystem
import Glibc
import Testing

@Suite("A real Firecracker under nested KVM", .tags(.machine))
struct LongFirecrackerTests {
    @Test("an OCI image with a network and a volume goes through the whole lifecycle")
    func lifecycle() async throws {
        try await NestedKVM.expectSuccess(of: "lifecycle.sh", prepare: importNginx)
    }
}

/// A suite of its own, so that the two nested VMs run at the same time.
@Suite("A real Firecracker as a driver", .tags(.machine))
struct LongFirecrackerConformanceTests {
    @Test("it passes the driver conformance suite")
    func conforms() async throws { try await NestedKVM.expectSuccess(of: "conformance.sh") }
}

@Suite("Copies of Firecracker VMs on ext4", .tags(.machine))
struct LongFirecrackerExt4Tests {
    @Test("templates, forks, snapshots, pools and backups work on device-mapper disks, which survive a full host disk")
    func copies() async throws { try await expectCopies(on: "ext4") }
}

@Suite("Copies of Firecracker VMs on XFS", .tags(.machine))
struct LongFirecrackerXFSTests {
    @Test("templates, forks, snapshots, pools and backups work on reflinks")
    func copies() async throws { try await expectCopies(on: "xfs") }
}

@Suite("Firecracker under stress", .tags(.machine))
struct LongFirecrackerRecoveryTests {
    @Test("a VM survives a daemon kill at each step of a fork, full memory and a change of driver")
    func recovery() async throws { try await NestedKVM.expectSuccess(of: "recovery.sh") }
}

@Suite("Resumes on Firecracker", .tags(.machine))
struct LongFirecrackerResumeTests {
    @Test("a VM resumes 50 times without a stall, and keeps its memory")
    func resumes() async throws { try await NestedKVM.expectSuccess(of: "resumes.sh") }
}

@Suite("Sandboxes on Firecracker", .tags(.machine))
struct LongFirecrackerSandboxTests {
    @Test("a running Python process is forked five times, and the E2B SDK creates, pauses and forks a sandbox")
    func sandboxes() async throws {
        try await NestedKVM.expectSuccess(of: "sandboxes.sh", root: SandboxClients.root(with: [.dev])) { host in
            try await runScript(
                #"cp -a "$1"/.build/sandboxes/lib/*/site-packages "$2/payload/sdk""#, Programs.checkout, host.folder)
        }
    }
}

@Suite("The benchmark for hosts with KVM", .tags(.machine))
struct LongFirecrackerBenchmarkTests {
    /// `COVEY_BESIDE` names the programs of another build, to measure them in the same run.
    @Test("it runs unchanged in the nested VM, and both drivers pass its checks")
    func starts() async throws {
        try await Self.run("kvm-starts", beside: getenv("COVEY_BESIDE").map { String(cString: $0) })
    }

    @Test("fio and iperf3 run with and without each of QEMU's device settings")
    func devices() async throws { try await Self.run("kvm-devices", beside: nil) }

    private static func run(_ suite: String, beside other: String?) async throws {
        let script = """
            cp -r "$1/Benchmarks" "$3/"
            cp "$2" "$3/kernel.deb"
            [ -z "$5" ] || cp -rL "$5" "$3/other"
            echo "$4" ${5:+--beside /payload/other} >"$3/arguments"
            """
        try await NestedKVM.expectSuccess(of: "hardware.sh") { host in
            try await runScript(
                script, Programs.checkout, host.programs.kernelPackage, "\(host.folder)/payload", suite, other ?? "")
        }
    }
}

@Suite("Other features on Firecracker", .tags(.machine))
struct LongFirecrackerFeatureTests {
    @Test("disk limits and several CPUs survive templates and forks, and Docker's CLI and MCP work")
    func features() async throws {
        try await NestedKVM.expectSuccess(of: "features.sh") { host in
            try await importNginx(host)
            try await addProgram("\(try await DockerClients.prefix())/bin/docker", to: host)
        }
    }
}

@Suite("Firecracker in a cluster", .tags(.machine))
struct LongFirecrackerClusterTests {
    @Test(
        "a VM and a snapshot keep their memory and disks through a migration and a drain, and QEMU its device settings")
    func moves() async throws {
        try await NestedKVM.expectSuccess(of: "cluster.sh") { try await addProgram("etcd", to: $0) }
    }
}

@Suite("systemd on Firecracker", .tags(.machine))
struct LongFirecrackerSystemdTests {
    @Test("Debian starts from a template and is forked, and its reboot and power-off differ")
    func debian() async throws {
        try await NestedKVM.expectSuccess(of: "systemd.sh") { host in
            try await host.succeed("image", "build", "debian", limit: .seconds(600))
        }
    }
}

private func addProgram(_ program: String, to host: TestHost) async throws {
    try await runScript(#"install -D -t "$2/payload/bin" "$(command -v "$1")""#, program, host.folder)
}

private func importNginx(_ host: TestHost) async throws {
    let archive = "\(host.folder)/nginx.tar"
    let nginx = "\(Programs.checkout)/.build/nginx/usr/sbin/nginx"
    try await SoftwareScope.build(["\(NestedKVM.scripts)/nginx-image.sh", nginx, archive])
    try await host.succeed("image", "import", archive, "nginx")
}

private func expectCopies(on fileSystem: String) async throws {
    try await NestedKVM.expectSuccess(of: "copies.sh") { host in
        try writeFileAtomically("\(host.folder)/payload/variant", Array(fileSystem.utf8))
    }
}
