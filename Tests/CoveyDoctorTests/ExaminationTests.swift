import CoveyModel
import CoveySystem
import Glibc
import Testing

@testable import CoveyDoctor

/// A host in a folder that has all it needs.
private final class PaperHost {
    let place: String
    var view: HostView
    var root: ExaminedRoot

    init() throws {
        var template = Array("/tmp/cvy-doctor-XXXXXX".utf8CString)
        guard let made = mkdtemp(&template) else { throw SystemError("mkdtemp", "/tmp") }
        place = String(cString: made)
        view = HostView(place: place, user: 0, machine: "x86_64", release: "6.1.0-56-amd64", descriptors: 1 << 20) {
            _ in
            HostView.Space(free: 50 << 30, total: 100 << 30, freeFiles: 1 << 20)
        }
        root = ExaminedRoot(
            state: "/srv/state", images: "/srv/images", machines: "/srv/vms", run: "/srv/run",
            socket: "/srv/covey.sock", configuration: "/srv/config.yaml", guardProgram: "/usr/lib/covey/covey-guard",
            guestProgram: "/usr/lib/covey/covey-guest", hasNetworks: true, keepsMember: true, daemonAnswers: false)
        root.instance = "0badcafe"
        root.names = ExaminedRoot.Endpoint(address: .v4(IPv4Address(bits: 0x7F00_0099)), port: 5354)
        root.blocks = ["default": try #require(AddressBlock("10.70.0.0/24"))]
        try write("/proc/meminfo", "MemTotal:       8000000 kB\nMemAvailable:   4000000 kB\n")
        try write("/proc/net/protocols", "protocol  size\nTCPv6     2200\nNETLINK   1100\n")
        try write("/proc/sys/net/ipv4/ip_forward", "1\n")
        try write("/proc/net/udp", "  sl  local_address rem_address   st\n")
        try write("/proc/net/route", Self.routes + "eth0\t0000A8C0\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0\n")
        try write("/proc/self/mountinfo", Self.mounts)
        try write("/sys/fs/cgroup/cgroup.controllers", "cpuset cpu io memory pids\n")
        for program in [
            "e2fsck", "debugfs", "depmod", "unshare", "apt-get", "mmdebstrap", "busybox",
        ] {
            try write("/usr/bin/\(program)", "", mode: 0o755)
        }
        try install("qemu-img", saying: "qemu-img version 7.2.22 (Debian 1:7.2+dfsg-7+deb12u18)")
        try install("mke2fs", saying: "mke2fs 1.47.0 (5-Feb-2023)")
        try install("nft", saying: "nftables v1.0.6 (Lester Gooch #5)")
        try install("etcd", saying: "etcd Version: 3.4.23")
        try install("restic", saying: "restic 0.14.0 compiled with go1.19.8 on linux/amd64")
        for program in [root.guardProgram, root.guestProgram] { try write(program, "", mode: 0o755) }
        for folder in [root.state, root.machines] { try makeFolder(place + folder, mode: 0o700) }
        try write("/srv/config.yaml", "", mode: 0o600)
        try makeFolder("\(place)/dev/net", mode: 0o755)
        guard mknod("\(place)/dev/net/tun", S_IFCHR | 0o666, 10 << 8 | 200) == 0 else {
            throw SystemError("mknod", "tun")
        }
    }

    /// What `/proc/net/route` says of a host with a default route.
    static let routes =
        "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n"
        + "eth0\t00000000\t0100A8C0\t0003\t0\t0\t0\t00000000\t0\t0\t0\n"
    static let mounts =
        "21 1 8:1 / / rw,relatime - ext4 /dev/sda1 rw\n22 21 0:20 / /proc rw - proc proc rw\n"

    func install(_ program: String, saying text: String, code: Int = 0) throws {
        try write("/usr/bin/\(program)", "#!/bin/sh\necho '\(text)'\nexit \(code)\n", mode: 0o755)
    }

    func addKVM(multihit: String = "Not affected") throws {
        try write("/dev/kvm", "")
        try write("/sys/module/kvm/parameters/nx_huge_pages", "N\n")
        try write("/sys/module/kvm/parameters/min_timer_period_us", "200\n")
        try write("/sys/devices/system/cpu/vulnerabilities/itlb_multihit", "\(multihit)\n")
    }

    deinit {
        do { try removeTree(place) } catch { Issue.record("\(place) stays: \(error)") }
    }

    func write(_ path: String, _ text: String, mode: UInt32 = 0o644) throws {
        try makeFolder(parentFolder(place + path), mode: 0o755)
        let file = try openFile(place + path, [.writeOnly, .create, .truncate], mode: mode)
        try CoveySystem.check("fchmod", path) { fchmod(file.raw, mode) }
        try writeAll(file.raw, Array(text.utf8))
    }

    func remove(_ path: String) throws { try removeTree(place + path) }

    func mode(_ path: String, _ mode: UInt32) throws { try check("chmod", path) { chmod(place + path, mode) } }

    var findings: [Finding] { Examination(view, root).findings() }
}

/// A requirement that is broken, and what the doctor says then.
private struct Case: CustomTestStringConvertible, Sendable {
    var check: String
    var state: Finding.State
    var remedy: String
    var repair: Repair?
    var spoil: @Sendable (PaperHost) throws -> Void
    var testDescription: String { "\(check) \(state.rawValue)" }

    init(
        _ check: String, _ state: Finding.State, _ remedy: String, repair: Repair? = nil,
        _ spoil: @escaping @Sendable (PaperHost) throws -> Void
    ) {
        self.check = check
        self.state = state
        self.remedy = remedy
        self.repair = repair
        self.spoil = spoil
    }

    static let all =
        [
            Case("host.architecture", .failure, "x86_64") { $0.view.machine = "aarch64" },
            Case("host.kernel", .failure, "boot 5.10") { $0.view.release = "5.9.16-generic" },
            Case("host.memory", .warning, "free up memory") {
                try $0.write("/proc/meminfo", "MemTotal: 1000000 kB\nMemAvailable: 300000 kB\n")
            },
            Case("host.memory", .warning, "mount proc") { try $0.remove("/proc/meminfo") },
            Case("host.swap", .warning, "swapoff") { try $0.write("/proc/swaps", "Filename\n/swapfile file 1 0 -2\n") },
            Case("kvm.creation", .warning, "remount,favordynmods") { try $0.addKVM(multihit: "KVM: Vulnerable") },
            Case("kvm.creation", .warning, "nx_huge_pages=never") { try $0.addKVM(multihit: "Not affected") },
            Case("host.cgroups", .warning, "cgroup2") {
                try $0.write("/sys/fs/cgroup/cgroup.controllers", "cpu io memory\n")
            },
            Case("host.descriptors", .warning, "LimitNOFILE") { $0.view.descriptors = 1024 },
            Case("host.user", .warning, "sudo") { $0.view.user = 1000 },
            Case("program.covey-guard", .failure, "program.guard") { try $0.remove($0.root.guardProgram) },
            Case("program.covey-guest", .failure, "program.guest") { try $0.mode($0.root.guestProgram, 0o644) },
            Case("network.tun", .failure, "modprobe tun", repair: .loadModule("tun")) { try $0.remove("/dev/net/tun") },
            Case("network.tun", .failure, "rm /dev/net/tun") {
                try $0.remove("/dev/net/tun")
                try $0.write("/dev/net/tun", "")
            },
            Case("network.forwarding", .failure, "sysctl", repair: .setKernelSetting("net.ipv4.ip_forward", "1")) {
                try $0.write("/proc/sys/net/ipv4/ip_forward", "0\n")
                try $0.write("/proc/net/dev", "Inter-|   Receive\n    lo: 0 0\nb0badcafe012345: 0 0\n")
            },
            Case("network.forwarding", .failure, "mount proc") { try $0.remove("/proc/sys/net/ipv4/ip_forward") },
            Case("network.nftables", .failure, "modprobe nf_tables", repair: .loadModule("nf_tables")) {
                try $0.write(
                    "/usr/bin/nft", "#!/bin/sh\ntest $1 = --version && echo nftables v1.0.6 || exit 1\n", mode: 0o755)
            },
            Case("network.bridge-netfilter", .warning, "bridge-nf-call-iptables=0") {
                try $0.write("/proc/sys/net/bridge/bridge-nf-call-iptables", "1\n")
                try $0.write(
                    "/usr/bin/nft",
                    "#!/bin/sh\ntest $1 = --version && echo nftables v1.0.6 || echo table ip filter\n", mode: 0o755)
            },
            Case("network.names", .failure, "network.names") {
                try $0.write("/proc/net/udp", "  sl  local_address\n   1: 9900007F:14EA 00000000:0000 07\n")
            },
            Case("network.names", .failure, "network.names") {
                try $0.write("/proc/net/tcp", "  sl  local_address\n   1: 00000000:14EA 00000000:0000 0A\n")
            },
            Case("network.block.default", .warning, "another --block") {
                try $0.write(
                    "/proc/net/route",
                    PaperHost.routes + "tun0\t0000460A\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n")
            },
            Case("network.netlink", .failure, "another kernel") { try $0.write("/proc/net/protocols", "TCP 1\n") },
            Case("network.ipv6", .warning, "ipv6.disable") { try $0.write("/proc/net/protocols", "NETLINK 1\n") },
            Case("permission.state", .failure, "chmod 0700", repair: .setMode("/srv/state", 0o700)) {
                try $0.mode("/srv/state", 0o755)
            },
            Case("permission.config", .failure, "chmod 0644", repair: .setMode("/srv/config.yaml", 0o644)) {
                try $0.mode("/srv/config.yaml", 0o666)
            },
            Case("permission.machines", .failure, "chown root") { host in
                try CoveySystem.check("chown", "machines") { chown("\(host.place)/srv/vms", 1000, 1000) }
            },
            Case("permission.socket", .failure, "move it") { try $0.write("/srv/covey.sock", "") },
            Case("disk.state", .failure, "remount,rw /srv") {
                try $0.write("/proc/self/mountinfo", PaperHost.mounts + "30 21 8:2 / /srv rw - ext4 /dev/sdb ro\n")
            },
            Case("disk.state", .failure, "local file system") {
                try $0.write("/proc/self/mountinfo", PaperHost.mounts + "30 21 0:9 / /srv rw - nfs4 far:/ rw\n")
            },
            Case("disk.state", .warning, "on a disk") {
                try $0.write("/proc/self/mountinfo", PaperHost.mounts + "30 21 0:9 / /srv/state rw - tmpfs x rw\n")
            },
            Case("disk.state", .warning, "mount proc") { try $0.remove("/proc/self/mountinfo") },
            Case("tool.nft", .failure, "0.9.1 or later") { try $0.install("nft", saying: "nftables v0.8.8 (Old)") },
            Case("tool.restic", .warning, "0.14 or later") { try $0.install("restic", saying: "restic 0.12.1") },
            Case("tool.etcd", .failure, "3.4 or later") { try $0.install("etcd", saying: "etcd Version: 3.3.25") },
            Case("etcd.service", .warning, "systemctl disable --now etcd") { host in
                host.root.memberPort = 2379
                try host.write("/etc/systemd/system/multi-user.target.wants/etcd.service", "")
            },
            Case("tool.mke2fs", .failure, "1.47 or later") { try $0.install("mke2fs", saying: "mke2fs 1.46.5") },
            Case("tool.qemu-img", .failure, "--reinstall qemu-utils") {
                try $0.install("qemu-img", saying: "cannot open shared object file", code: 127)
            },
            Case("permission.socket", .warning, "restart the daemon") { host in
                host.root.daemonAnswers = true
                host.root.socketGroup = 4242
                let socket = try listenUnix(host.place + host.root.socket)
                try host.mode(host.root.socket, 0o660)
                withExtendedLifetime(socket) {}
            },
            Case("room.state", .failure, "image prune") {
                $0.view.space = { _ in HostView.Space(free: 10 << 20, total: 100 << 30, freeFiles: nil) }
            },
            Case("room.state", .warning, "image prune") {
                $0.view.space = { _ in HostView.Space(free: 1 << 30, total: 20 << 30, freeFiles: nil) }
            },
            Case("room.state", .failure, "image prune") {
                $0.view.space = { _ in HostView.Space(free: 50 << 30, total: 100 << 30, freeFiles: 10) }
            },
        ]
        + [
            ("qemu-img", "qemu-utils", true), ("e2fsck", "e2fsprogs", true),
            ("mke2fs", "e2fsprogs", true), ("debugfs", "e2fsprogs", true), ("depmod", "kmod", true),
            ("unshare", "util-linux", true), ("apt-get", "apt", false), ("mmdebstrap", "mmdebstrap", false),
            ("busybox", "busybox-static", false), ("nft", "nftables", true), ("etcd", "etcd-server", true),
            ("restic", "restic", false),
        ].map { name, package, isNeeded in
            Case("tool.\(name)", isNeeded ? .failure : .warning, "apt-get install \(package)") {
                try $0.remove("/usr/bin/\(name)")
            }
        }
}

@Suite(.timeLimit(.minutes(10))) struct ExaminationTests {
    @Test func `a host that has all it needs passes`() throws {
        let findings = try PaperHost().findings
        #expect(findings.filter { $0.state != .pass } == [])
        #expect(Set(findings.map(\.check)).count == findings.count, "each requirement is told once")
    }

    @Test(arguments: Case.all)
    private func `each requirement that is broken is told, with what to do, and no other`(_ broken: Case) throws {
        let host = try PaperHost()
        try broken.spoil(host)
        let told = host.findings.filter { $0.state != .pass }
        #expect(told.map(\.check) == [broken.check])
        #expect(told.map(\.state) == [broken.state])
        #expect(told.first?.remedy?.contains(broken.remedy) ?? false, "\(told)")
        #expect(told.first?.repair == broken.repair)
    }

    @Test func `the wide routes of a VPN are no conflict`() throws {
        let host = try PaperHost()
        let half = "tun0\t00000000\t00000000\t0001\t0\t0\t0\t00000080\t0\t0\t0\n"
        let company = "tun0\t0000000A\t016433C6\t0003\t0\t0\t0\t000000FF\t0\t0\t0\n"
        try host.write("/proc/net/route", PaperHost.routes + half + company)
        #expect(host.findings.filter { $0.state != .pass } == [])
    }

    @Test func `every requirement has a host on which it is broken`() throws {
        let told = Set(try PaperHost().findings.map { $0.check })
        let broken = Set(Case.all.map { $0.check })
        #expect(told.subtracting(broken) == [], "these are never seen to fail")
    }

    @Test(arguments: [
        ("debian", "11", "OS is too old"), ("ubuntu", "22.04", "OS is too old"), ("debian", "12", "OS"),
        ("debian", "13", "OS"), ("debian", "", "OS (untested"), ("ubuntu", "24.04", "OS (untested"),
    ])
    func `a distribution is supported, untested or too old`(id: String, version: String, message: String) throws {
        let host = try PaperHost()
        try host.write("/etc/os-release", "PRETTY_NAME=\"OS\"\nVERSION_ID=\"\(version)\"\nID=\(id)\n")
        let finding = try #require(host.findings.first { $0.check == "host.distribution" })
        #expect(String(finding.message.prefix { $0 != ";" }) == message)
        #expect((finding.state == .failure) == message.hasSuffix("too old"))
    }

    @Test(arguments: ["never", "favordynmods", "newer kernel"])
    func `slow VM creation is not reported after a remedy`(_ remedy: String) throws {
        let host = try PaperHost()
        try host.addKVM()
        let cgroups = "35 24 0:30 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw,nsdelegate,favordynmods\n"
        switch remedy {
        case "never": try host.write("/sys/module/kvm/parameters/nx_huge_pages", "never\n")
        case "favordynmods": try host.write("/proc/self/mountinfo", PaperHost.mounts + cgroups)
        default: host.view.release = "6.12.48+deb13-amd64"
        }
        #expect(host.findings.filter { $0.state != .pass } == [])
    }

    @Test func `timer threads and diff snapshots are noted only with KVM`() throws {
        let host = try PaperHost()
        try host.write("/usr/local/bin/firecracker", "", mode: 0o755)
        #expect(host.findings.filter { $0.check.hasPrefix("kvm.") } == [])
        try host.addKVM()
        let notes = host.findings.filter { $0.check.hasPrefix("kvm.") && $0.state == .pass }
        #expect(notes.map(\.check) == ["kvm.pit", "kvm.diff-snapshots"])
        #expect(notes.first?.message.hasSuffix("kvm.min_timer_period_us is 200") == true)
    }

    @Test func `swap on zram or dm-crypt is not reported`() throws {
        let host = try PaperHost()
        let areas = ["zram0", "dm-0", "dm-1", "sda2"].map { "/dev/\($0)    partition\t1048572\t0\t-2\n" }
        try host.write("/proc/swaps", "Filename\tType\tSize\tUsed\tPriority\n" + areas.joined())
        try host.write("/sys/block/dm-0/dm/uuid", "CRYPT-PLAIN-swap\n")
        try host.write("/sys/block/dm-1/dm/uuid", "LVM-abc\n")
        let finding = try #require(host.findings.first { $0.check == "host.swap" })
        #expect(finding.message.contains("swapped to /dev/dm-1, /dev/sda2 and"))
    }

    @Test func `what is not configured is not asked for`() throws {
        let host = try PaperHost()
        host.root.hasNetworks = false
        host.root.keepsMember = false
        for path in ["/usr/bin/nft", "/usr/bin/etcd", "/dev/net/tun", "/proc/net/route"] { try host.remove(path) }
        #expect(host.findings.filter { $0.state != .pass } == [])
    }

    @Test func `a start is refused for what it needs and lacks, and for nothing else`() throws {
        let host = try PaperHost()
        try host.write("/srv/kernels/k/vmlinux", "")
        func start(_ files: [String] = ["/srv/kernels/k/vmlinux"], hasInterfaces: Bool = false) -> ErrorCode? {
            do throws(CoveyError) {
                try Examination.beforeStart(
                    host.view, folder: "/srv/vms", files: files, hasInterfaces: hasInterfaces)
                return nil
            } catch {
                #expect(error.remedy != nil, "\(error)")
                return error.code
            }
        }
        #expect(start(hasInterfaces: true) == nil)
        #expect(start(["/srv/kernels/k/vmlinux", "/srv/images/i/root.ext4"]) == .notFound)
        try host.remove("/dev/net/tun")
        try host.remove("/usr/bin/nft")
        #expect(start() == nil)
        #expect(start(hasInterfaces: true) == .unsupported)
        host.view.space = { _ in HostView.Space(free: 1 << 20, total: 100 << 30, freeFiles: nil) }
        #expect(start() == .exhausted)
    }

    @Test func `versions are read in the words of each program`() {
        for (text, version) in [
            ("qemu-img version 7.2.22 (Debian 1:7.2+dfsg-7+deb12u18)", [7, 2, 22]),
            ("mke2fs 1.47.0 (5-Feb-2023)", [1, 47, 0]),
            ("nftables v1.0.6 (Lester Gooch #5)", [1, 0, 6]), ("etcd Version: 3.4.23\nGit SHA: x", [3, 4, 23]),
        ] as [(String, [Int])] {
            #expect(Examination.version(in: text) == version)
        }
        #expect(Examination.version(in: "no version at all") == nil)
    }

    @Test func `control groups of version 1 will do`() throws {
        let host = try PaperHost()
        try host.remove("/sys/fs/cgroup/cgroup.controllers")
        for name in ["cpu", "memory", "pids"] { try makeFolder("\(host.place)/sys/fs/cgroup/\(name)", mode: 0o755) }
        #expect(host.findings.first { $0.check == "host.cgroups" }?.state == .pass)
    }

    @Test func `a repair gives permissions back, and follows no link`() throws {
        let host = try PaperHost()
        try host.mode("/srv/state", 0o777)
        try Repair.setMode("\(host.place)/srv/state", 0o700).carryOut { _ in }
        #expect(try NodeFacts("\(host.place)/srv/state").mode == 0o700)
        try host.mode("/srv/vms", 0o755)
        try check("symlink", "link") { symlink("\(host.place)/srv/vms", "\(host.place)/srv/link") }
        #expect(throws: (any Error).self) { try Repair.setMode("\(host.place)/srv/link", 0o700).carryOut { _ in } }
        #expect(try NodeFacts("\(host.place)/srv/vms").mode == 0o755)
    }
}
