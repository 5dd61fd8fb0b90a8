import CoveyModel
import CoveyVMM
import Testing

@testable import CoveyQEMU

@Suite("QEMU's command line")
struct QEMUCommandLineTests {
    private static func plan() throws -> LaunchPlan {
        LaunchPlan(
            machine: try #require(MachineID("0198c000-1234-7abc-8def-0123456789ab")), name: "web",
            instance: try #require(InstanceID("0123abcd")), runGeneration: 3, accelerator: .tcg, cpus: 2,
            memory: .mebibytes(256), kernel: "/k/vmlinux", initramfs: "/k/initramfs",
            kernelArguments: ["covey.x=1", "loglevel=4"],
            disks: [
                DiskPlan(path: "/d/root", format: .qcow2, backing: "/i/base", readOnly: false, serial: "covey-root"),
                DiskPlan(path: "/k/tools", format: .raw, readOnly: true, serial: "covey-tools"),
            ], runFolder: "/run/r", memoryFile: "/dev/shm/m", consoleLog: "/l/console", user: 100_001)
    }

    private static func line(_ plan: LaunchPlan, tsc: UInt64? = 2_600_000) -> QEMUCommandLine {
        QEMUCommandLine(
            binary: "/usr/bin/qemu", plan: plan, numbers: DescriptorNumbers(plan), hostTSC: tsc,
            version: QEMUVersion("7.2.22"))
    }

    @Test("an I/O thread and vhost-net need KVM, and each vCPU gets its queues")
    func tuning() throws {
        var plan = try Self.plan()
        plan.interfaces = [InterfacePlan(tap: "t", mac: try #require(MACAddress("02:00:00:00:00:01")), mtu: 1500)]
        func text(hasVhostNet: Bool = true) -> String {
            var line = Self.line(plan)
            line.numbers = DescriptorNumbers(plan, hasVhostNet: hasVhostNet)
            return line.arguments.joined(separator: " ")
        }
        let plain = text()
        plan.tuning.ioThread = true
        plan.tuning.vhostNet = true
        #expect(text() == plain)
        plan.accelerator = .kvm
        for part in ["-object iothread,id=io0", "covey-root,iothread=io0 ", "fd=21,vhost=on,vhostfd=22"] {
            #expect(text().contains(part), "\(text())")
        }
        plan.tuning.multiQueue = true
        for part in ["covey-root,iothread=io0,num-queues=2", "fds=21:22,vhost=on,vhostfds=23:24", "1500,mq=on"] {
            #expect(text().contains(part), "\(text())")
        }
        #expect(text(hasVhostNet: false).contains("vhost=off"))
        plan.interfaces = [.unplugged]
        #expect(text().contains("fds=21:22,vhost=off"))
        plan.cpus = 64
        plan.interfaces = Array(repeating: .unplugged, count: 4)
        #expect(DescriptorNumbers(plan).interfaces.map(\.count) == [4, 4, 4, 4])
    }

    @Test(
        "no version gets an option that it deprecates",
        arguments: [
            ("7.2.22", "guest=web,debug-threads=on"), ("10.2.1", "guest=web,debug-threads=on"),
            ("11.0.0", "guest=web"), ("12.1.0", "guest=web"), (nil, "guest=web"),
        ] as [(String?, String)])
    func deprecatedOptions(version: String?, name: String) throws {
        var plan = try Self.plan()
        plan.acceptsMembers = true
        var line = Self.line(plan)
        line.version = version.map { QEMUVersion($0) }
        func values(of option: String) -> [String] {
            zip(line.arguments, line.arguments.dropFirst()).filter { $0.0 == option }.map(\.1)
        }
        #expect(values(of: "-name") == [name])
        #expect(values(of: "-qmp") == ["chardev:control", "chardev:sharing"])
        #expect(values(of: "-mon") == [])
    }

    @Test("the whole line for a plan under emulation")
    func golden() throws {
        #expect(Self.line(try Self.plan()).arguments == goldenLine.split(separator: "\n").map(String.init))
    }

    @Test(
        "emulated vCPUs run in parallel only from QEMU 8.1 on",
        arguments: [
            (2, "7.2.22", "single"), (2, "8.0.5", "single"), (2, nil, "single"), (2, "8.1.0", "multi"),
            (2, "10.0.13", "multi"), (1, "7.2.22", "multi"),
        ] as [(Int, String?, String)])
    func threads(cpus: Int, version: String?, expected: String) async throws {
        var plan = try Self.plan()
        plan.cpus = cpus
        var line = Self.line(plan)
        line.threads = await TCGThreads(for: plan) { version }
        #expect(line.arguments.contains("tcg,tb-size=32,thread=\(expected)"))
    }

    @Test("with KVM the guest keeps its mitigations and measures its own clock")
    func kvm() throws {
        var plan = try Self.plan()
        plan.accelerator = .kvm
        let line = Self.line(plan, tsc: nil)
        #expect(
            line.kernelArguments.joined(separator: " ")
                == "quiet reboot=t panic=-1 console=ttyS0 pci=off tsc=nowatchdog covey.x=1 loglevel=4")
        let arguments = line.arguments.joined(separator: " ")
        #expect(arguments.contains("-accel kvm -cpu host,-vmx,-svm "))
        plan.nestedVirtualization = true
        #expect(Self.line(plan).arguments.joined(separator: " ").contains("-accel kvm -cpu host "))
        #expect(!arguments.contains("tcg"))
    }

    @Test("a guest sees at most 48 address bits, and FSRM only with ERMS")
    func processor() throws {
        let odd = HostProcessor(cpuinfo: "flags\t\t: fpu fsrm\naddress sizes\t: 52 bits physical, 57 bits virtual\n")
        let usual = HostProcessor(cpuinfo: "flags\t\t: erms fsrm\naddress sizes\t: 46 bits physical, 57 bits virtual\n")
        #expect(!usual.hidesFSRM && usual.addressBitsLimit == nil)
        var plan = try Self.plan()
        plan.accelerator = .kvm
        plan.tuning.addressBits = odd.addressBitsLimit
        var line = Self.line(plan)
        line.hidesFSRM = odd.hidesFSRM
        #expect(line.arguments.contains("host,-vmx,-svm,-fsrm,host-phys-bits-limit=48"))
    }

    @Test("the limit of tasks has room for the workers of the I/O thread")
    func workers() throws {
        var plan = try Self.plan()
        plan.accelerator = .kvm
        plan.tuning.ioThread = true
        #expect(Self.line(plan).arguments.contains("iothread,id=io0,thread-pool-max=16"))
        #expect(QEMUDriver.limits(plan).tasks == 115)
    }

    @Test("descriptors have numbers of their own, and a comma in a name stays one")
    func details() throws {
        var plan = try Self.plan()
        plan.name = "a,b"
        let numbers = DescriptorNumbers(plan)
        let all =
            [numbers.memory, numbers.kernel, numbers.initramfs, numbers.console, numbers.control, numbers.guest]
            + [numbers.consoleInput, numbers.consoleKeeper]
            + numbers.disks.flatMap { [$0.file] + $0.between + ($0.backing.map { [$0] } ?? []) }
        #expect(Set(all).count == 11)
        #expect(all.allSatisfy { $0 >= 3 })
        #expect(Self.line(plan).arguments.contains("guest=a,,b,debug-threads=on"))
    }

    @Test("shared folders come last, over connections of their own, so that no other device changes its place")
    func shares() throws {
        var plan = try Self.plan()
        let before = DescriptorNumbers(plan)
        plan.shares = (0..<2).map { index in
            SharePlan(
                SharedFolder(tag: "covey-share-\(index)", hostPath: "/h", path: "/g"), index: index, of: plan.machine,
                run: 3, memory: plan.memory, in: plan.runFolder)
        }
        let numbers = DescriptorNumbers(plan)
        #expect(numbers.shares.count == 2 && Set(numbers.shares).isDisjoint(with: [before.consoleKeeper]))
        let line = Self.line(plan).arguments
        let devices = line.indices.filter { line[$0] == "-device" }.map { line[$0 + 1] }
        #expect(
            devices.suffix(2) == [
                "vhost-user-fs-device,chardev=share0,tag=covey-share-0",
                "vhost-user-fs-device,chardev=share1,tag=covey-share-1",
            ])
        #expect(line.contains("socket,id=share0,fd=\(numbers.shares[0])"))
        #expect(line.contains("socket,id=share1,fd=\(numbers.shares[1])"))
        #expect(!line.contains { $0.contains("/h") })
    }

    @Test("memory is given back by a device behind all others, and none is there where every place is taken")
    func balloon() throws {
        var plan = try Self.plan()
        plan.givesMemoryBack = true
        let line = Self.line(plan).arguments
        let devices = line.indices.filter { line[$0] == "-device" }.map { line[$0 + 1] }
        #expect(
            devices.last == "virtio-balloon-device,id=balloon0,free-page-reporting=on,deflate-on-oom=on", "\(devices)")
        while QEMUCommandLine.neededDevices(plan) < QEMUDriver.mostDevices {
            plan.disks.append(DiskPlan(path: "/v/data", format: .raw, readOnly: true, serial: "covey-vol"))
        }
        #expect(!Self.line(plan).arguments.contains { $0.contains("balloon") })
    }

    @Test("a boot is refused the place without interrupts, and a migrated guest keeps it")
    func deviceLimit() throws {
        var plan = try Self.plan()
        let disk = DiskPlan(path: "/v/data", format: .raw, readOnly: true, serial: "covey-vol")
        while QEMUCommandLine.neededDevices(plan) < 23 { plan.disks.append(disk) }
        try QEMUDriver.check(plan)
        plan.disks.append(disk)
        let refusal = #expect(throws: CoveyError.self) { try QEMUDriver.check(plan) }
        #expect(refusal?.message.hasSuffix("has 24 devices, but QEMU's microvm supports 23") == true)
        plan.awaitsMigration = true
        try QEMUDriver.check(plan)
    }

    @Test("a block device is opened as one, and a disk that may only be read is read-only in QEMU itself")
    func devices() throws {
        var plan = try Self.plan()
        plan.disks = [
            DiskPlan(path: "/dev/dm-0", format: .raw, readOnly: false, serial: "covey-root", isDevice: true),
            DiskPlan(path: "/v/data", format: .raw, readOnly: true, serial: "covey-vol-0123456789"),
        ]
        let arguments = Self.line(plan).arguments
        let nodes = arguments.filter { $0.contains("driver=host_device") }
        #expect(nodes.count == 1 && nodes[0].contains("node-name=disk0-file") && nodes[0].contains("read-only=off"))
        let second = arguments.filter { $0.contains("node-name=disk1") }
        #expect(second.count == 2 && second.allSatisfy { $0.contains("read-only=on") })
        #expect(arguments.contains("virtio-blk-device,id=disk1-device,drive=disk1,serial=covey-vol-0123456789"))
    }

    @Test("places for disks are ports of a bus that the guest may use; a disk in one is on it, and the others stay")
    func slots() throws {
        var plan = try Self.plan()
        let before = Self.line(plan).arguments
        plan.slots = 2
        plan.disks.append(
            DiskPlan(path: "/v/data", format: .raw, readOnly: false, serial: "covey-vol-0123456789", slot: 1))
        let arguments = Self.line(plan).arguments
        #expect(arguments.contains { $0.hasPrefix("microvm,rtc=on,acpi=on,pcie=on,") })
        #expect(arguments.contains { $0.contains(" pcie_ports=native ") && !$0.contains("pci=off") })
        let devices = arguments.indices.filter { arguments[$0] == "-device" }.map { arguments[$0 + 1] }
        #expect(devices.contains("pcie-root-port,id=port0,bus=pcie.0,chassis=1,slot=1"))
        let port = try #require(devices.firstIndex(of: "pcie-root-port,id=port1,bus=pcie.0,chassis=2,slot=2"))
        let disk = "virtio-blk-pci,bus=port1,id=plug1-device,drive=plug1,serial=covey-vol-0123456789"
        #expect(try #require(devices.firstIndex(of: disk)) > port)
        #expect(
            devices.filter { $0.hasPrefix("virtio-blk-device") } == before.filter { $0.hasPrefix("virtio-blk-device") })
        try QEMUDriver.check(plan)
        plan.disks[2].slot = 2
        #expect(throws: CoveyError.self) { try QEMUDriver.check(plan) }
    }

    @Test("an interface is a tap as a descriptor, after the disks, whose lines it does not change")
    func interfaces() throws {
        var plan = try Self.plan()
        let before = Self.line(plan).arguments
        plan.interfaces = [
            InterfacePlan(tap: "cv01234567-1", mac: try #require(MACAddress("02:00:5e:10:00:01")), mtu: 1450),
            InterfacePlan(tap: "cv01234567-2", mac: try #require(MACAddress("02:00:5e:10:00:02")), mtu: 9000),
        ]
        let added = [
            "-netdev", "tap,id=net0,fd=21,vhost=off",
            "-device", "virtio-net-device,netdev=net0,mac=02:00:5e:10:00:01,host_mtu=1450",
            "-netdev", "tap,id=net1,fd=22,vhost=off",
            "-device", "virtio-net-device,netdev=net1,mac=02:00:5e:10:00:02,host_mtu=9000",
        ]
        let place = try #require(before.firstIndex(of: "-trace"))
        #expect(Self.line(plan).arguments == before[..<place] + added + before[place...])
        #expect(!Self.line(plan).arguments.joined(separator: " ").contains("cv01234567"))
    }

    @Test("a disk limit adds no node, which would also limit block jobs")
    func diskLimits() throws {
        var plan = try Self.plan()
        let before = Self.line(plan).arguments
        plan.diskLimit = TrafficLimit(bytesPerSecond: 1 << 20, operationsPerSecond: 100, burstBytes: 4 << 20)
        #expect(Self.line(plan).arguments == before)
    }

    @Test("rates and bursts that QEMU would refuse are left out or capped")
    func bursts() {
        func rates(_ limit: TrafficLimit) -> [String: Int64] { DiskLimits.rates(limit).filter { $0.value != 0 } }
        #expect(rates(TrafficLimit(bytesPerSecond: 1000, burstBytes: 1000)) == ["bps": 1000, "bps_max": 1000])
        #expect(rates(TrafficLimit(bytesPerSecond: 1000, burstBytes: 999)) == ["bps": 1000])
        #expect(rates(TrafficLimit(operationsPerSecond: 5, burstBytes: 10)) == ["iops": 5])
        #expect(rates(TrafficLimit(bytesPerSecond: 0, operationsPerSecond: -1)) == [:])
        #expect(rates(TrafficLimit(bytesPerSecond: .max)) == ["bps": 1_000_000_000_000_000])
    }

    @Test("a container that joins a disk lowers its limit, and never raises it")
    func lowerLimit() {
        let present = JSONValue.object(["bps": .integer(1000), "iops": .integer(0)])
        let limit = TrafficLimit(bytesPerSecond: 2000, operationsPerSecond: 5, burstBytes: 4000)
        #expect(DiskLimits.lower(of: limit, and: present) == TrafficLimit(bytesPerSecond: 1000, operationsPerSecond: 5))
        #expect(DiskLimits.lower(of: TrafficLimit(bytesPerSecond: 9), and: present) == TrafficLimit(bytesPerSecond: 9))
        #expect(DiskLimits.lower(of: limit, and: nil) == limit)
    }

    @Test("no path of the host is among the arguments")
    func paths() throws {
        let plan = try Self.plan()
        let arguments = Self.line(plan).arguments.joined(separator: " ")
        for path in [plan.kernel, plan.initramfs, plan.runFolder, plan.memoryFile, plan.consoleLog, "/d/", "/i/"] {
            #expect(!arguments.contains(path))
        }
    }

    @Test("what is said of a descriptor is shown with the file's name")
    func messages() throws {
        let plan = try Self.plan()
        let log = """
            qemu-system-x86_64: warning: x
            /usr/bin/qemu-system-x86_64: -initrd: could not load '/dev/fd/12': no
            qemu-system-x86_64: -blockdev x: Could not open '/dev/fdset/17', /dev/fdset/170
            """
        #expect(
            QEMUDriver.readable(log, plan)
                == "warning: x; could not load /k/initramfs no; Could not open /i/base /dev/fdset/170"
        )
    }

    @Test("the limits leave room for QEMU itself")
    func limits() throws {
        let limits = QEMUDriver.limits(try Self.plan())
        #expect(limits.memory == .mebibytes(256 + 256 + 32 + 32 + 2))
        #expect(limits.tasks == 98)
        for (memory, cache) in [(128, 32), (1024, 128), (8192, 256)] as [(Int64, Int64)] {
            var plan = try Self.plan()
            plan.memory = .mebibytes(memory)
            #expect(QEMUDriver.limits(plan).memory == .mebibytes(memory + 256 + 32 + cache + memory / 128))
        }
    }
}

private let goldenLine = """
    /usr/bin/qemu
    -name
    guest=web,debug-threads=on
    -uuid
    0198c000-1234-7abc-8def-0123456789ab
    -machine
    microvm,rtc=on,acpi=on,pcie=off,usb=off,memory-backend=mem0,dump-guest-core=off
    -nodefaults
    -no-user-config
    -display
    none
    -no-reboot
    -S
    -bios
    qboot.rom
    -global
    virtio-mmio.force-legacy=false
    -smp
    2
    -accel
    tcg,tb-size=32,thread=multi
    -cpu
    max,-erms,-fsrm
    -m
    size=268435456B
    -object
    memory-backend-file,id=mem0,size=268435456B,mem-path=/dev/fd/10,share=on
    -kernel
    /dev/fd/11
    -initrd
    /dev/fd/12
    -append
    quiet reboot=t panic=-1 console=ttyS0 pci=off tsc_early_khz=2600000 lpj=5200000 tsc=reliable no_timer_check mitigations=off cryptomgr.notests covey.x=1 loglevel=4
    -add-fd
    fd=13,set=13
    -add-fd
    fd=19,set=19
    -chardev
    file,id=console,path=/dev/fdset/13,append=on
    -serial
    chardev:console
    -chardev
    socket,id=control,fd=14,server=on,wait=off
    -qmp
    chardev:control
    -device
    virtio-serial-device,id=serial0,max_ports=2
    -chardev
    socket,id=guest,fd=15,server=on,wait=off
    -device
    virtserialport,id=guest-port,bus=serial0.0,chardev=guest,name=covey.0
    -object
    rng-builtin,id=rng0
    -device
    virtio-rng-device,rng=rng0
    -add-fd
    fd=17,set=17
    -blockdev
    driver=file,node-name=disk0-base,filename=/dev/fdset/17,aio=threads,discard=unmap,cache.direct=off,cache.no-flush=off,read-only=on
    -add-fd
    fd=16,set=16
    -blockdev
    driver=file,node-name=disk0-file,filename=/dev/fdset/16,aio=threads,discard=unmap,cache.direct=off,cache.no-flush=off,read-only=off
    -blockdev
    driver=raw,node-name=disk0-below,file=disk0-base,cache.direct=off,cache.no-flush=off,read-only=on
    -blockdev
    driver=qcow2,node-name=disk0,file=disk0-file,backing=disk0-below,discard=unmap,cache.direct=off,cache.no-flush=off,read-only=off
    -device
    virtio-blk-device,id=disk0-device,drive=disk0,serial=covey-root
    -add-fd
    fd=18,set=18
    -blockdev
    driver=file,node-name=disk1-file,filename=/dev/fdset/18,aio=threads,discard=unmap,cache.direct=off,cache.no-flush=off,read-only=on
    -blockdev
    driver=raw,node-name=disk1,file=disk1-file,discard=unmap,cache.direct=off,cache.no-flush=off,read-only=on
    -device
    virtio-blk-device,id=disk1-device,drive=disk1,serial=covey-tools
    -trace
    enable=qemu_system_shutdown_request
    -sandbox
    on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny
    """
