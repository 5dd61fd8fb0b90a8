import CoveyModel
import CoveySystem
import FoundationEssentials
import Glibc
import Testing

/// `COVEY_PACKAGE` and `COVEY_PACKAGE_NEXT` name two packages of rising versions, which `./test --soak` builds.
@Suite("The Debian package on a host with systemd", .tags(.machine), .serialized)
struct LongPackageTests {
    @Test("it is installed, runs VMs with KVM within limits, survives a reboot, is upgraded under them, and is removed")
    func life() async throws {
        let next = try file("COVEY_PACKAGE_NEXT")
        try await withRunningVM { host in
            try await goOn(host)
            try await comeBack(host)
            try await withProxiedStream(host) { try await upgrade(host, next) }
            try await reload(host)
            try await remove(host)
        }
    }

    private func file(_ name: String) throws -> String {
        try #require(getenv(name).map { String(cString: $0) }, "\(name) names no package")
    }

    private func withRunningVM(_ body: (PackagedHost) async throws -> Void) async throws {
        // QEMU 7.2's virtualisation of an AMD processor now and then delivers one interrupt twice, on which a guest dies.
        if try await isDone(body) { return }
        let isRepeated = try await isDone(body)
        #expect(isRepeated, "the machine died again")
    }

    /// Goes through it all; false where the emulated processor broke the machine in between.
    private func isDone(_ body: (PackagedHost) async throws -> Void) async throws -> Bool {
        let package = try file("COVEY_PACKAGE")
        var isDone = true
        try await TestHost.with(networking: false) { outer in
            let host = try await PackagedHost(outer, package: package)
            do {
                try await install(host, package)
                try await machines(host, outer.programs.kernelPackage)
                try await body(host)
            } catch {
                for machine in ["one", "boots"] where try await host.hasCrashed(machine) { isDone = false }
                if isDone { Issue.record("\(error)\n\(try await host.journal())\n\(try await host.machines())") }
            }
            try await host.remove()
        }
        return isDone
    }

    private func install(_ host: PackagedHost, _ package: String) async throws {
        try await host.take(package, as: "covey.deb")
        try await host.succeed("mkdir /etc/covey && touch /etc/covey/config.yaml")
        try await host.succeed(
            "cd /root && DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends ./covey.deb",
            limit: .seconds(300))
        // What it installs answers at once.
        let (own, version) = (try await host.outer.run("--version"), try await host.succeed("covey version"))
        #expect(version.text.contains("daemon \(own.lines.first ?? "?")"), "\(version)")
        for unit in Self.units {
            let state = try await host.run("systemctl is-enabled \(unit); systemctl is-active \(unit)")
            #expect(state.lines == ["enabled", "active"], "\(unit): \(state)")
        }
        #expect(try await host.run("systemctl is-system-running").text == "running\n")
        try await healthy(host)
        let found = try await host.run("covey doctor")
        for line in ["cgroup v2 with cpu, memory and pids", "available (kvm, tcg)"] {
            #expect(found.text.contains(line), "\(line): \(found)")
        }
    }

    /// The doctor has no failure: a busy emulated host may keep it waiting.
    private func healthy(_ host: PackagedHost) async throws {
        var last: Outcome?
        do {
            try await eventually("the doctor finds no failure", within: .seconds(120)) {
                last = try await host.run("covey doctor")
                return last?.code == 0
            }
        } catch { Issue.record("\(error): \(String(describing: last))") }
    }

    private func machines(_ host: PackagedHost, _ kernel: String) async throws {
        try await host.take(kernel, as: "kernel.deb")
        try await host.succeed("covey kernel import /root/kernel.deb && rm /root/kernel.deb", limit: .seconds(300))
        try await host.succeed("covey vm create --name one --memory 192M --timeout 10m busybox", limit: .seconds(620))
        try await host.succeed("covey vm create --name boots --memory 128M --no-start --start-at-boot busybox")
        try await host.succeed("covey vm create --name stays --memory 128M --no-start busybox")
        #expect(try await host.lines("covey exec one -- hostname") == ["one"])
        #expect(try await host.succeed("covey vm inspect -o json one").text.contains("\"accel\": \"kvm\""))
        try await resolved(host)

        // The guest's memory and what its VMM takes; as many tasks as a VMM may have.
        let view = try await host.inspect("one")
        let pid = try #require(view.status.pid)
        let group = try await host.lines("cut -d : -f 3 /proc/\(pid)/cgroup").first ?? ""
        #expect(group.contains("/covey-") && group.hasSuffix("/vm-\(view.id)-1"), "\(group)")
        let limits = try await host.lines("cd /sys/fs/cgroup\(group) && cat memory.max pids.max pids.current")
        try #require(limits.count == 3, "\(limits)")
        let memory = Int(limits[0]) ?? 0
        #expect(memory > 192 << 20 && memory < 640 << 20, "\(limits)")
        #expect(limits[1] == "97" && (1...97).contains(Int(limits[2]) ?? 0), "\(limits)")
        let rights = try await host.lines(
            "awk '/^(Uid|CapEff|NoNewPrivs|Seccomp):/ { print $1 $2 }' /proc/\(pid)/status")
        #expect(rights.contains("CapEff:0000000000000000") && rights.contains("NoNewPrivs:1"), "\(rights)")
        #expect(!rights.contains("Uid:0") && rights.contains("Seccomp:2"), "\(rights)")
    }

    /// A processor's own virtualisation keeps more of a guest than emulation does: all of it goes on elsewhere, too.
    private func goOn(_ host: PackagedHost) async throws {
        let boot = try await host.lines("covey exec one -- cat /proc/sys/kernel/random/boot_id")
        for command in ["vm suspend one", "vm resume one", "fork one --name twin"] {
            try await host.succeed("covey \(command)", limit: .seconds(300))
        }
        for name in ["one", "twin"] {
            #expect(try await host.lines("covey exec \(name) -- hostname") == [name])
            #expect(try await host.lines("covey exec \(name) -- cat /proc/sys/kernel/random/boot_id") == boot)
        }
        try await host.succeed("covey vm rm -f twin")
    }

    /// The host finds its machines by name, and other names are none of ours.
    private func resolved(_ host: PackagedHost) async throws {
        let address = try #require(try await host.inspect("one").status.addresses?.first)
        let answer = try await host.succeed("resolvectl query -4 one.vm")
        #expect(answer.text.contains("one.vm: \(address)"), "\(answer)")
        #expect(try await host.run("resolvectl query nobody.vm").code != 0)
        let file = try await host.succeed("cat /etc/systemd/resolved.conf.d/covey-*.conf")
        #expect(file.text.contains("Domains=~vm"), "\(file)")
    }

    private func comeBack(_ host: PackagedHost) async throws {
        let last = try await host.inspect("one").status.runGeneration
        try await host.reboot()
        // What ran runs again, what starts with its host does, what was stopped is.
        try await host.ready("one", generation: last + 1)
        try await host.ready("boots", generation: 1)
        #expect(try await host.inspect("stays").status.phase == "stopped")
        // The unit has stopped it in order, before the daemon.
        let journal = try await host.lines(
            "journalctl -b -1 --no-pager -o cat -u covey-machines.service -u covey.service | grep ^Stopp")
        #expect(journal.first?.hasPrefix("Stopping covey-machines") == true, "\(journal)")
        #expect(journal.contains { $0.hasPrefix("Stopped covey.service") }, "\(journal)")
        try await resolved(host)
        try await host.succeed("covey vm rm -f boots")
    }

    /// The egress proxy runs within the units' restrictions, and an upgrade replaces it without ending a connection.
    private func withProxiedStream(_ host: PackagedHost, during body: () async throws -> Void) async throws {
        let site = """
            set -e
            ip netns add site
            ip link add site type veth peer name inner netns site
            ip address add 198.51.100.2/24 dev site && ip link set site up
            ip -n site address add 198.51.100.1/24 dev inner && ip -n site link set inner up
            systemd-run -q --unit site ip netns exec site busybox nc -ll -p 80 -e cat
            echo value | covey secret create api --for api.example
            covey vm set one --secret TOKEN=api
            covey exec -d one -- sh -c 'while sleep 1; do echo 1; done | nc 198.51.100.1 80 >/tmp/echoed'
            """
        try await host.succeed(site)
        func expectEchoes() async throws {
            let count = try await host.lines("covey exec one -- cat /tmp/echoed || true").count
            try await eventually("the stream continues", within: .seconds(120)) {
                try await host.lines("covey exec one -- cat /tmp/echoed || true").count > count + 1
            }
        }
        let proxies = "cat /proc/[0-9]*/cgroup 2>/dev/null | grep egress-proxy"
        try await expectEchoes()
        #expect(try await host.succeed("covey vm connections one").text.contains("no secret is sent"))
        #expect(try await host.lines(proxies).count == 1)
        try await body()
        try await expectEchoes()
        #expect(try await host.lines(proxies).count == 2)
        #expect(try await host.lines("covey exec one -- sh -c '(echo 2; sleep 5) | nc 198.51.100.1 80'") == ["2"])
        try await host.succeed("systemctl stop site && ip netns delete site")
    }

    private func upgrade(_ host: PackagedHost, _ next: String) async throws {
        try await host.take(next, as: "next.deb")
        let before = try await host.inspect("one")
        let (keeper, daemon) = (
            try await host.process(of: "covey-guard"), try await host.process(of: "covey")
        )
        let boot = try await host.lines("covey exec one -- cat /proc/sys/kernel/random/boot_id")
        try await host.succeed(
            "cd /root && DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends ./next.deb",
            limit: .seconds(300))
        let version = try await runProgram("dpkg-deb", ["-f", next, "Version"]).text
        #expect(try await host.succeed("dpkg-query -W -f '${Version}' covey").text + "\n" == version)
        let after = try await host.inspect("one")
        try #require(
            after.status.pid == before.status.pid && after.status.runGeneration == before.status.runGeneration,
            "\(after)")
        #expect(try await host.lines("covey exec one -- cat /proc/sys/kernel/random/boot_id") == boot)
        // The guard is the same process with the new program; the daemon is another process.
        #expect(try await host.process(of: "covey-guard") == keeper)
        #expect(try await host.process(of: "covey") != daemon)
        for pid in [keeper, try await host.process(of: "covey")] {
            let program = try await host.lines("readlink /proc/\(pid)/exe").first ?? ""
            #expect(program.hasPrefix("/usr/lib/covey/covey") && !program.contains("deleted"), "\(program)")
        }
        try await healthy(host)
        try await host.succeed("rm /root/next.deb")
    }

    private func reload(_ host: PackagedHost) async throws {
        let daemon = try await host.process(of: "covey")
        try await host.succeed("printf 'log:\\n  level: debug\\n' >> /etc/covey/config.yaml")
        try await host.succeed("systemctl reload covey")
        try await eventually("the level of the file holds", within: .seconds(60)) {
            try await host.run("covey system log-level -q").text == "debug\n"
        }
        #expect(try await host.process(of: "covey") == daemon)
    }

    private func remove(_ host: PackagedHost) async throws {
        let pid = try #require(try await host.inspect("one").status.pid)
        // Also where the daemon has died, and somebody keeps it from coming back.
        try await host.succeed("systemctl stop covey")
        let removed = try await host.succeed(
            "DEBIAN_FRONTEND=noninteractive apt-get remove -y -q covey", limit: .seconds(300))
        #expect(!removed.text.contains("not removed"), "\(removed)")
        let left = try await host.run(
            """
            ps -e -o pid=,args= | grep -e '[c]ovey-guard' -e '[c]ovey daemon' -e '[q]emu-system'
            [ ! -d /proc/\(pid) ] || echo the machine runs
            ip -o link | grep -o ' [bt][0-9a-f]\\{8,\\}:'
            nft list tables | grep covey
            awk '$5 ~ "^/run/covey/private"' /proc/self/mountinfo
            ls -d /sys/fs/cgroup/covey-* /etc/systemd/resolved.conf.d/covey-* /usr/lib/covey /usr/bin/covey 2>/dev/null
            systemctl list-units --no-legend 'covey*.service'
            """)
        #expect(left.text.isEmpty, "left behind: \(left)")
        // What is stored is there for the next install, and goes with a purge.
        #expect(try await host.lines("ls /var/lib/covey").contains("state"))
        try await host.succeed("DEBIAN_FRONTEND=noninteractive apt-get purge -y -q covey", limit: .seconds(300))
        // The drop-ins of the two module services belong to the image.
        let kept = try await host.run(
            """
            ls -d /var/lib/covey /etc/covey /run/covey/private /run/covey/covey.sock 2>/dev/null
            find /etc/systemd -name '*covey*' ! -path '*/kmod-static-nodes.service.d/*' ! -path '*/modprobe@.service.d/*'
            dpkg-query -W covey 2>/dev/null
            """)
        #expect(kept.text.isEmpty, "left behind: \(kept)")
        #expect(try await host.run("systemctl is-system-running").text == "running\n")
    }

    private static let units = ["covey-guard.service", "covey.service", "covey-machines.service"]
}
