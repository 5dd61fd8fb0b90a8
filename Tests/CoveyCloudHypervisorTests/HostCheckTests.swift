import CoveyModel
import CoveySystem
import CoveyVMM
import Testing

@testable import CoveyCloudHypervisor

@Suite("Cloud Hypervisor: what it takes", .timeLimit(.minutes(10)))
struct HostCheckTests {
    private static func check(
        _ program: HostCheck.Program = .version("53.0"), _ kvm: HostCheck.KVM = .usable(group: nil)
    ) -> HostCheck { HostCheck(machine: "x86_64", program: program, kvm: kvm) }

    @Test(
        "the version is read from what the program prints",
        arguments: [
            ("cloud-hypervisor v52.0\n", "52.0"), ("cloud-hypervisor v53.0.0\n", "53.0.0"),
            ("cloud-hypervisor v52.0-14-g0a1b2c3-dirty\n", "52.0"), ("cloud-hypervisor 52.1\n", "52.1"),
            ("QEMU emulator version 7.2\n", nil), ("cloud-hypervisor\n", nil), ("cloud-hypervisor vX\n", nil),
            ("", nil),
        ] as [(String, String?)])
    func version(text: String, version: String?) { #expect(HostCheck.version(text) == version) }

    @Test(
        "versions below 51.0 are too old",
        arguments: [("50.9", true), ("9.0", true), ("51.0", false), ("100.0", false)])
    func old(version: String, isOld: Bool) {
        #expect(HostCheck.isOld(version) == isOld)
        #expect(Self.check(.version(version)).driverFacts.available == !isOld)
    }

    @Test("where it cannot run, the facts say why and what to do")
    func reasons() throws {
        let cases: [(HostCheck, String)] = [
            (Self.check(.missing), "cloud-hypervisor is not installed; install 51.0 or later in PATH"),
            (Self.check(.version("50.0")), "cloud-hypervisor 50.0 is too old; install 51.0 or later in PATH"),
            (
                HostCheck(machine: "x86_64", program: .version("51.1"), kvm: .usable(group: nil), isAMD: true),
                "cloud-hypervisor 51.1 cannot turn off nested virtualization on AMD; install 52.0 or later in PATH"
            ),
            (Self.check(.broken("x")), "cloud-hypervisor does not respond: x; install 51.0 or later in PATH"),
            (
                Self.check(.version("53.0"), .unusable("/dev/kvm does not exist", remedy: "modprobe kvm_intel")),
                "/dev/kvm does not exist; modprobe kvm_intel"
            ),
        ]
        for (check, reason) in cases {
            let facts = check.driverFacts
            #expect(!facts.available && facts.accelerators.isEmpty && facts.live.isEmpty)
            #expect(facts.reason == reason)
            #expect(throws: CoveyError.self) { try check.accelerator(.auto) }
        }
        #expect(
            Self.check().driverFacts
                == DriverFacts(
                    driver: .cloudHypervisor, available: true, version: "53.0", accelerators: [.kvm], live: [.disk]))
        #expect(try Self.check().accelerator(.auto) == .kvm)
    }

    @Test("emulation is refused with the driver that has it")
    func emulation() {
        let error = #expect(throws: CoveyError.self) { try Self.check().accelerator(.tcg) }
        #expect(error?.code == .unsupported)
        #expect(error?.remedy?.contains("--driver qemu") == true)
    }

    @Test("programs are asked, and a device that does not exist or makes no machine is no KVM")
    func real() throws {
        let folder = "/tmp/cvy-ch-\(String(UInt64.random(in: .min ... .max), radix: 36))"
        try makeFolder(folder)
        let scripts = [
            "good": "echo cloud-hypervisor v52.0", "mute": "exit 0", "bad": "echo cloud-hypervisor v52.0; exit 3",
        ]
        for (name, script) in scripts {
            try writeFileAtomically("\(folder)/\(name)", Array("#!/bin/sh\n\(script)\n".utf8), mode: 0o755)
        }
        try writeFileAtomically("\(folder)/cpuinfo", Array("flags\t\t: fpu vmx\n".utf8))
        #expect(HostCheck.ask(HostCheck.find("\(folder)/good")) == .version("52.0"))
        #expect(HostCheck.ask("\(folder)/mute") == .broken("it does not report its version"))
        #expect(HostCheck.ask("\(folder)/bad") == .broken("it does not report its version"))
        #expect(HostCheck.find("\(folder)/none") == nil)
        #expect(HostCheck.ask(nil) == .missing)
        #expect(
            HostCheck.probe("\(folder)/none", cpuinfo: "\(folder)/cpuinfo")
                == .unusable("\(folder)/none does not exist", remedy: "modprobe kvm_intel or modprobe kvm_amd"))
        guard case .unusable(let reason, _) = HostCheck.probe("/dev/null", cpuinfo: "\(folder)/cpuinfo") else {
            Issue.record("/dev/null makes machines")
            return
        }
        #expect(reason.hasPrefix("/dev/null cannot create a VM"))
        try removeTree(folder)
    }

    @Test("limits become buckets that hold what may pass at once")
    func limits() {
        func bucket(_ size: Int64, _ time: Int64) -> RateLimiter.Bucket { .init(size: size, refillTime: time) }
        #expect(RateLimiter(TrafficLimit()) == nil)
        #expect(RateLimiter(TrafficLimit(bytesPerSecond: 1_000_000))?.bandwidth == bucket(100_000, 100))
        #expect(
            RateLimiter(TrafficLimit(bytesPerSecond: 1_000_000, burstBytes: 3_000_000))?.bandwidth
                == bucket(3_000_000, 3000))
        #expect(RateLimiter(TrafficLimit(operationsPerSecond: 1))?.ops == bucket(1, 1000))
        #expect(RateLimiter(TrafficLimit(bytesPerSecond: .max))?.bandwidth?.refillTime == 100)
    }
}

@Suite("Cloud Hypervisor: its events", .timeLimit(.minutes(10)))
struct EventLogTests {
    private static func event(_ source: String, _ name: String) -> String {
        "{\n  \"timestamp\": {\n    \"secs\": 0,\n    \"nanos\": 1\n  },\n  \"source\": \"\(source)\",\n  \"event\": \"\(name)\",\n  \"properties\": {\n    \"id\": \"_x\"\n  }\n}\n\n"
    }

    @Test("events are read among what is logged, and one that is not whole yet waits")
    func names() {
        let text =
            "cloud-hypervisor: 1ms: WARN: {odd}\n" + Self.event("vmm", "starting") + "more words\n}\n"
            + Self.event("vm", "booted") + "{\n  \"source\": \"vm\",\n"
        #expect(EventLog.names(in: Array(text.utf8)) == ["vmm.starting", "vm.booted"])
        #expect(EventLog.text(Array(text.utf8)) == "cloud-hypervisor: 1ms: WARN: {odd}; more words; }")
    }

    @Test("nothing follows an end but the process's")
    func ends() {
        var reading = EventReading()
        #expect(reading.take("virtio-device.activated") == [])
        #expect(reading.take("vm.rebooting") == [.tell(.guestReset), .end])
        #expect(reading.take("vm.booted") == [] && reading.take("vmm.shutdown") == [])
        #expect(EventReading.last([], .exited(0)) == [.guestPoweredOff, .exited(.exited(0))])
        #expect(EventReading.last([], .exited(1)) == [.exited(.exited(1))])
        #expect(EventReading.last(["vm.rebooting", "vmm.shutdown"], nil) == [.guestReset, .exited(nil)])
    }
}
