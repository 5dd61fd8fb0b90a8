internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// The numbers under which a QEMU finds its files; a function of the plan, so that the command line is one too.
struct DescriptorNumbers: Hashable, Sendable {
    /// A disk's file, those between, and the raw file below them all.
    struct Disk: Hashable, Sendable {
        var file: Int32
        var between: [Int32]
        var backing: Int32?
        var barrier: Int32?
    }

    /// The guest memory's file.
    var memory: Int32
    /// The kernel.
    var kernel: Int32
    /// The initramfs.
    var initramfs: Int32
    /// The writing end of the console's pipe.
    var console: Int32
    /// The listening control socket.
    var control: Int32
    /// The listening socket of the guest channel.
    var guest: Int32
    /// The disks, in the plan's order.
    var disks: [Disk]
    /// The queues of each interface's tap, in the plan's order.
    var interfaces: [[Int32]]
    /// The reading end of what goes to the guest's serial port.
    var consoleInput: Int32
    /// Its writing end, which QEMU holds so that the pipe never ends when nobody else writes.
    var consoleKeeper: Int32
    /// The connections to those who serve the shared folders, in the plan's order.
    var shares: [Int32]
    /// The second listening control socket, if other VMs may join.
    var sharing: Int32?
    /// `/dev/vhost-net` for each of those queues; none without vhost-net.
    var vhosts: [[Int32]]

    /// The guest memory's, in every VMM.
    static let memory: Int32 = 10
    static let vhostNet = "/dev/vhost-net"
    /// Of all interfaces together, because the guard passes a limited number of descriptors.
    private static let mostQueues = 16

    /// The numbers for a plan, from 10 on.
    ///
    /// - Parameter hasVhostNet: Whether the host has it. QEMU's own device has all of its features, so it can stand in.
    init(_ plan: LaunchPlan, hasVhostNet: Bool = fileExists(DescriptorNumbers.vhostNet)) {
        memory = Self.memory
        (kernel, initramfs, console, control, guest) = (11, 12, 13, 14, 15)
        var next: Int32 = 16
        func number() -> Int32 {
            defer { next += 1 }
            return next
        }
        disks = plan.disks.map { disk in
            Disk(
                file: number(), between: disk.between.map { _ in number() },
                backing: disk.backing.map { _ in number() }, barrier: disk.hasBarrier ? number() : nil)
        }
        consoleInput = number()
        consoleKeeper = number()
        let share = max(Self.mostQueues / max(plan.interfaces.count, 1), 2)
        let queues = 0..<(plan.isMultiQueue ? min(plan.cpus, share) : 1)
        interfaces = plan.interfaces.map { _ in queues.map { _ in number() } }
        shares = plan.shares.map { _ in number() }
        sharing = plan.acceptsMembers ? number() : nil
        let usesVhost = plan.tuning.vhostNet && plan.accelerator == .kvm && hasVhostNet
        vhosts = plan.interfaces.map { usesVhost && $0 != .unplugged ? queues.map { _ in number() } : [] }
    }
}

/// A QEMU's arguments. Everything it opens comes as a descriptor, so that it needs no right on any path;
/// nothing secret is among them, since every user of the host can read them.
struct QEMUCommandLine: Sendable {
    /// The seccomp filter: no obsolete calls, no other identity, no children, no own scheduling.
    static let sandbox = "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny"

    /// The bound of TCG's translation cache. QEMU discards all of it when it is full, and Python alone fills 32 MiB.
    static func translationCache(for memory: ByteCount) -> ByteCount {
        .mebibytes(min(max((memory.bytes >> 20) / 8, 32), 256))
    }

    /// The program.
    var binary: String
    /// What is to run.
    var plan: LaunchPlan
    /// Where its files are.
    var numbers: DescriptorNumbers
    /// The frequency of the host's time stamp counter in kHz; nil where there is none.
    var hostTSC: UInt64?
    /// How emulated vCPUs map to host threads.
    var threads: TCGThreads = .multi
    /// The installed QEMU; nil if unknown, which leaves out the options that only some versions accept.
    var version: QEMUVersion?
    /// See ``HostProcessor/hidesFSRM``.
    var hidesFSRM: Bool = false

    /// A QMP monitor on a chardev. QEMU 11.1 deprecates `-mon` for an object that older versions lack; this short form
    /// works in all. Source: QEMU, docs/about/deprecated.rst.
    static func monitor(on chardev: String) -> [String] { ["-qmp", "chardev:\(chardev)"] }

    /// The program and its arguments.
    var arguments: [String] {
        [binary] + identity + machine + memory + kernel + console + control + guestChannel + entropy + ports + ioThread
            + disks
            + interfaces + shares + balloon + incoming + sharingControl
            + ["-trace", "enable=\(Recollection.traceEvent)", "-sandbox", Self.sandbox]
    }

    private var identity: [String] {
        // QEMU 11 always names its threads, and deprecates the option.
        let namesThreadsOnRequest = version.map { $0 < QEMUVersion("11") } ?? false
        let threadNames = namesThreadsOnRequest ? ",debug-threads=on" : ""
        return ["-name", "guest=\(escaped(plan.name))\(threadNames)", "-uuid", plan.machine.description]
    }

    /// PIT and PIC stay on: without them a guest hangs under TCG. The CPUs stay stopped (`-S`), and a reset of the
    /// guest ends the process (`-no-reboot`).
    private var machine: [String] {
        [
            "-machine",
            "microvm,rtc=on,acpi=on,pcie=\(plan.slots > 0 ? "on" : "off"),usb=off,memory-backend=mem0,dump-guest-core=off",
            "-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-S",
            // The default is SeaBIOS on most hosts, whose ACPI tables share a page with the end of the initramfs.
            "-bios", "qboot.rom",
            // Modern virtio; vhost-user devices take nothing else.
            "-global", "virtio-mmio.force-legacy=false",
            "-smp", "\(plan.cpus)",
        ] + accelerator
    }

    private var accelerator: [String] {
        switch plan.accelerator {
        case .kvm: ["-accel", "kvm", "-cpu", hostCPU]
        case .tcg, .auto:
            [
                "-accel",
                "tcg,tb-size=\(Self.translationCache(for: plan.memory).bytes >> 20),thread=\(threads.rawValue)",
                // Told that bytes can be moved fast by one instruction (ERMS), kernel and C library move them one by one.
                // With FSRM but without ERMS, the memmove of Linux 6.1 overwrites the kernel.
                "-cpu", "max,-erms,-fsrm",
            ]
        }
    }

    private var hostCPU: String {
        var options: [String] = plan.nestedVirtualization ? ["host"] : ["host", "-vmx", "-svm"]
        if hidesFSRM { options.append("-fsrm") }
        if let bits = plan.tuning.addressBits { options.append("host-phys-bits-limit=\(bits)") }
        return options.joined(separator: ",")
    }

    private var memory: [String] {
        let size = "\(plan.paddedMemory)B"
        // What a template holds is copied where it is written to.
        let share = plan.state?.template == nil ? "on" : "off"
        // A migration touches every page, and a target that had to allocate them meanwhile would fall behind.
        let allocation = plan.awaitsMigration ? ",prealloc=on" : ""
        return [
            "-m", "size=\(size)",
            "-object",
            "memory-backend-file,id=mem0,size=\(size),mem-path=/dev/fd/\(numbers.memory),share=\(share)" + allocation,
        ]
    }

    private var kernel: [String] {
        [
            "-kernel", "/dev/fd/\(numbers.kernel)", "-initrd", "/dev/fd/\(numbers.initramfs)",
            "-append", kernelArguments.joined(separator: " "),
        ]
    }

    /// The kernel's command line: the plan's arguments come last and can overrule ours.
    var kernelArguments: [String] {
        var arguments = ["quiet", "reboot=t", "panic=-1", "console=ttyS0"]
        // Without the second a guest ignores what is plugged into a port.
        arguments.append(plan.slots > 0 ? "pcie_ports=native" : "pci=off")
        // A bridge that is plugged into a port needs a bus number behind it.
        if plan.slots > 0 { arguments.append("pci=assign-busses,hpbussize=2") }
        switch plan.accelerator {
        // A restored guest's watchdog takes the jump against kvm-clock for an unstable TSC.
        case .kvm: arguments.append("tsc=nowatchdog")
        case .tcg, .auto:
            if let hostTSC {
                // The guest's own calibration against the PIT fails at random on a busy host.
                arguments += ["tsc_early_khz=\(hostTSC)", "lpj=\(2 * hostTSC)"]
            }
            // A guest that gets little time loses ticks, takes the clock that counts them for the right one, and is late by
            // seconds soon. Emulation gives no speculation to mitigate.
            arguments += ["tsc=reliable", "no_timer_check", "mitigations=off"]
            // The self-tests of the crypto algorithms are a quarter of an emulated kernel's boot.
            arguments.append("cryptomgr.notests")
        }
        return arguments + plan.kernelArguments
    }

    /// A chardev of kind `file` writes without blocking: while nobody reads, the guest's serial port waits,
    /// and when the reader is gone, bytes are dropped.
    private var console: [String] {
        [
            "-add-fd", "fd=\(numbers.console),set=\(numbers.console)",
            "-add-fd", "fd=\(numbers.consoleInput),set=\(numbers.consoleInput)",
            "-chardev", "file,id=console,path=/dev/fdset/\(numbers.console),append=on", "-serial", "chardev:console",
        ]
    }

    /// The console with an input, for `chardev-change`: the command line of QEMU before 8.1 takes none for a file.
    /// Source: QEMU, qapi/char.json (ChardevFile).
    var consoleWithInput: JSONValue {
        let file: JSONValue = .object([
            "in": .string("/dev/fdset/\(numbers.consoleInput)"),
            "out": .string("/dev/fdset/\(numbers.console)"), "append": .bool(true),
        ])
        return .object([
            "id": .string("console"), "backend": .object(["type": .string("file"), "data": file]),
        ])
    }

    private var control: [String] {
        ["-chardev", "socket,id=control,fd=\(numbers.control),server=on,wait=off"] + Self.monitor(on: "control")
    }

    private var sharingControl: [String] {
        guard let number = numbers.sharing else { return [] }
        return ["-chardev", "socket,id=sharing,fd=\(number),server=on,wait=off"] + Self.monitor(on: "sharing")
    }

    /// What it goes on from is read when the control socket says so.
    private var incoming: [String] { plan.boots ? [] : ["-incoming", "defer"] }

    /// The channel's port, in QEMU's events.
    static let guestPort = "guest-port"

    private var guestChannel: [String] {
        [
            "-device", "virtio-serial-device,id=serial0,max_ports=2",
            "-chardev", "socket,id=guest,fd=\(numbers.guest),server=on,wait=off",
            "-device",
            "virtserialport,id=\(QEMUCommandLine.guestPort),bus=serial0.0,chardev=guest,name=covey.0",
        ]
    }

    private var entropy: [String] {
        ["-object", "rng-builtin,id=rng0", "-device", "virtio-rng-device,rng=rng0"]
    }

    /// QEMU separates options by commas; a doubled one stands for itself.
    func escaped(_ text: String) -> String {
        text.reduce(into: "") { $0 += $1 == "," ? ",," : String($1) }
    }
}

extension LaunchPlan {
    var paddedMemory: Int64 { memory.bytes + memoryPadding.bytes }
    var boots: Bool { state == nil && !awaitsMigration }
}
