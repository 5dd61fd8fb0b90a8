import CoveyModel
import CoveySystem
import Glibc
import Testing

/// `COVEY_PACKAGE` names the package, which `./test --soak` builds.
@Suite("Boot templates and devices under KVM", .tags(.machine), .serialized)
struct LongKVMTests {
    private static let patience = Duration.seconds(600)

    @Test("under systemd, VMs boot cold and from a template, are copied and suspended, idle, and use the most devices")
    func life() async throws {
        let package = try #require(getenv("COVEY_PACKAGE").map { String(cString: $0) })
        try await TestHost.with(networking: false) { outer in
            let host = try await PackagedHost(outer, package: package)
            do {
                try await host.take(package, as: "covey.deb")
                try await host.take(outer.programs.kernelPackage, as: "kernel.deb")
                try await run(host, "dpkg -i /root/covey.deb && covey kernel import /root/kernel.deb")
                try await devices(host)
                try await boots(host)
                try await copies(host)
            } catch {
                Issue.record("\(error)\n\(try await host.journal())\n\(try await host.machines())")
            }
            try await host.remove()
        }
    }

    @discardableResult
    private func run(_ host: PackagedHost, _ script: String) async throws -> Outcome {
        print("\(wallClockTime()) \(script.prefix(100))")
        return try await host.succeed(script, limit: Self.patience)
    }

    /// Returns whether the VM started from a template.
    private func create(_ host: PackagedHost, _ name: String, _ options: String = "") async throws -> Bool {
        try await run(host, "covey vm create --name \(name) --memory 160M --timeout 9m \(options) busybox")
        return try await host.inspect(name).status.timeline.contains { $0.stage == "template" }
    }

    private func seesVirtualization(_ host: PackagedHost, _ name: String) async throws -> Bool {
        try await run(host, "covey exec \(name) -- cat /proc/cpuinfo").text.contains(/\s(svm|vmx)\s/)
    }

    private func boots(_ host: PackagedHost) async throws {
        #expect(try await !create(host, "cold"))
        #expect(try await run(host, "covey vm inspect -o json cold").text.contains("\"accel\": \"kvm\""))
        #expect(try await !seesVirtualization(host, "cold"))
        try await run(host, "covey vm rm -f cold")
        try await run(host, "until journalctl -u covey | grep -q 'boot template built'; do sleep 10; done")
        for name in ["first", "source"] {
            #expect(try await create(host, name))
            #expect(try await !run(host, "covey exec \(name) -- dmesg").text.contains("Marking TSC unstable"))
        }
        try await run(host, "covey vm rm -f first")
    }

    private func copies(_ host: PackagedHost) async throws {
        try await run(host, "covey exec source -- sh -c 'echo kept >/run/mark'")
        try await run(host, "covey fork source --name forked && covey snapshot create source saved")
        try await expectIdle(host, "source")
        try await run(host, "covey snapshot restore saved --as restored")
        try await run(host, "covey vm suspend source && covey vm resume source")
        for name in ["source", "forked", "restored"] {
            #expect(try await run(host, "covey exec \(name) -- cat /run/mark").text == "kept\n")
        }
        try await run(host, "covey vm rm -f source forked restored && covey snapshot rm saved")
    }

    /// A guest that spins never gives its idle task a tick.
    private func expectIdle(_ host: PackagedHost, _ name: String) async throws {
        let script = "head -n 1 /proc/stat; sleep 20; head -n 1 /proc/stat"
        let samples = try await run(host, "covey exec \(name) -- sh -c '\(script)'").lines.map { line in
            line.split(separator: " ").dropFirst().compactMap { Int($0) }
        }
        let spent = zip(try #require(samples.last), try #require(samples.first)).map(-)
        print("ticks of \(name) (user, nice, system, idle, ...): \(spent)")
        #expect(spent.count > 3 && spent[3] > spent[0] + spent[2])
    }

    /// Four volumes are on PCI. The 23 virtio-mmio devices are the other eight, seven shares, four interfaces, the root
    /// and tools disks, the channel and the entropy source.
    private func devices(_ host: PackagedHost) async throws {
        let (volumes, shares, networks) = (1...12, 1...7, 1...4)
        let setup =
            volumes.map { "covey volume create v\($0) --size 16M --raw" } + shares.map { "mkdir -p /srv/s\($0)" }
            + networks.map { "covey network create n\($0) --block 10.201.\($0).0/24" }
        try await run(host, setup.joined(separator: " && "))
        let options =
            volumes.map { "--volume v\($0):/dev/v\($0)" } + shares.map { "--share /srv/s\($0):/s\($0)" }
            + networks.map { "--network n\($0)" }
        #expect(try await !create(host, "many", "--nested " + options.joined(separator: " ")))
        #expect(try await seesVirtualization(host, "many"))
        #expect(try await run(host, "covey exec many -- ls /sys/bus/virtio/devices").lines.count >= 27)
        let write =
            "for f in /dev/v[0-9]* /s[0-9]/.; do [ -d $f ] && f=$f/f; echo x | dd of=$f conv=fsync && echo $f; done"
        #expect(try await run(host, "covey exec many -- sh -c '\(write)'").lines.count == volumes.count + shares.count)
        let probes = networks.map { "arping -f -w 60 -I eth\($0 - 1) 10.201.\($0).1" }
        try await run(host, "covey exec many -- sh -c '\(probes.joined(separator: " && "))'")
        try await run(host, "covey vm rm -f many")
    }
}
