internal import CoveyModel
internal import CoveySystem
package import CoveyVMM

extension QEMUDriver {
    package func launch(_ plan: LaunchPlan) async throws -> any RunningVMM {
        guard let binary = QEMUBinary.find(binary) else {
            throw CoveyError(
                .unsupported, "\(self.binary ?? QEMUBinary.name) is not installed",
                remedy: "apt-get install qemu-system-x86")
        }
        try Self.check(plan)
        return try await UndoList.undoingOnFailure { try await start(plan, binary, $0) }
    }

    /// So many ports a machine gets: each costs an emulated guest some 20 ms at every boot.
    static let mostSlots = 4

    /// The virtio-mmio places of `microvm` with two interrupt controllers. Source: QEMU, hw/i386/microvm.c.
    static let mostDevices = 24
    /// The last place has pin 0, which QEMU's IOAPIC redirects to pin 2, so its device gets no interrupts.
    /// Source: QEMU, hw/intc/ioapic.c (`ioapic_set_irq`).
    static let mostWorkingDevices = mostDevices - 1

    /// What a plan must not ask. Errors: ``ErrorCode/invalid``.
    static func check(_ plan: LaunchPlan) throws(CoveyError) {
        guard plan.accelerator != .auto else {
            throw CoveyError(.invalid, "the launch plan of vm \(plan.name) has no accelerator")
        }
        guard (1...255).contains(plan.cpus) else {
            throw CoveyError(.invalid, "\(plan.cpus) CPUs are not supported", remedy: "use 1 to 255")
        }
        guard plan.memory >= .mebibytes(32), plan.memory.bytes % (1 << 20) == 0 else {
            throw CoveyError(
                .invalid, "\(plan.memory) of memory is not supported", remedy: "use whole MiB, at least 32M")
        }
        let devices = QEMUCommandLine.neededDevices(plan)
        // A guest that an older release booted keeps its devices.
        let limit = plan.state == nil && !plan.awaitsMigration ? mostWorkingDevices : mostDevices
        guard devices <= limit else {
            throw CoveyError(
                .invalid, "vm \(plan.name) has \(devices) devices, but QEMU's microvm supports \(limit)",
                remedy: "give it fewer volumes, networks or shared directories")
        }
        guard plan.user != 0 else { throw CoveyError(.invalid, "a VMM must not run as root") }
        for disk in plan.disks where disk.serial.utf8.count > 20 {
            throw CoveyError(.invalid, "the serial \(disk.serial) is longer than 20 bytes")
        }
        let slots = plan.disks.compactMap(\.slot)
        guard plan.slots <= mostSlots, slots.allSatisfy({ $0 >= 0 && $0 < plan.slots }), Set(slots).count == slots.count
        else { throw CoveyError(.invalid, "vm \(plan.name) has invalid hot-plug slots for its disks") }
        for disk in plan.disks where (disk.backing != nil || !disk.between.isEmpty) && disk.format != .qcow2 {
            throw CoveyError(.invalid, "the raw disk \(disk.path) cannot have a backing file")
        }
        for interface in plan.interfaces {
            guard (68...65_535).contains(interface.mtu), interface.mac.isUnicast else {
                throw CoveyError(
                    .invalid,
                    "invalid network interface: MAC address \(interface.mac), MTU \(interface.mtu)")
            }
        }
    }

    private func start(_ plan: LaunchPlan, _ binary: String, _ undo: UndoList) async throws -> QEMUMachine {
        let tsc = plan.accelerator == .tcg ? try await HostClock.frequency(pool) : nil
        let (process, stream, command, state) = try await spawn(plan, binary, tsc, undo)
        let client = QMPClient(stream)
        let watch = ExitWatch(plan.processName, supervisor) { client.close() }
        do {
            let version = try await client.handshake(
                within: plan.awaitsMigration ? deadlines.load(plan.memory) : deadlines.ready)
            let status = try await client.execute("query-status", within: deadlines.ready)["status"]?.text
            let first = plan.boots ? "prelaunch" : "inmigrate"
            guard status == first else {
                throw CoveyError(.failure, "QEMU started in state \(status ?? "unknown") instead of \(first)")
            }
            try await client.execute("chardev-change", command.consoleWithInput, within: deadlines.ready)
            try await DiskLimits(client: client).apply(plan)
            if let state {
                if plan.state?.memory != nil { try await client.leaveMemoryOut(true) }
                try await client.load(from: state, version: version, within: deadlines.load(plan.memory))
                if plan.state?.memory != nil { try await client.leaveMemoryOut(false) }
            }
            for share in command.pluggedShares {
                try await client.execute("device_add", share, within: deadlines.ready)
            }
            let handle = MachineHandle(plan: plan, driver: .qemu, vmmVersion: version, process: process.identity)
            undo.clear()
            return QEMUMachine(handle: handle, client: client, watch: watch, pool: pool, reactor: reactor)
        } catch {
            client.close()
            // A process that has ended says more than the connection that ended with it.
            let end = error is CancellationError ? nil : await watch.end(within: .seconds(2))
            watch.cancel()
            guard let end else { throw error }
            throw await failure(plan, end, error)
        }
    }

    /// Opens the files, connects to the control socket, whose queue holds the connection until QEMU takes it,
    /// and starts QEMU.
    private func spawn(
        _ plan: LaunchPlan, _ binary: String, _ tsc: UInt64?, _ undo: UndoList
    ) async throws -> (SupervisedProcess, ByteStream, QEMUCommandLine, state: SharedDescriptor?) {
        let threads: TCGThreads = await TCGThreads(for: plan) { await fingerprint().version }
        let version = await knownVersion().map { QEMUVersion($0) }
        let numbers = DescriptorNumbers(plan)
        let files = try await pool.run { [openTap] in try LaunchFiles(plan, numbers, undo: undo, openTap: openTap) }
        let stream = try await ByteStream.connect(to: plan.controlSocket, reactor: reactor)
        let command = QEMUCommandLine(
            binary: binary, plan: plan, numbers: numbers, hostTSC: tsc, threads: threads, version: version,
            hidesFSRM: HostProcessor.current.hidesFSRM)
        let groups = plan.accelerator == .kvm ? try await pool.run { KVMDevice.probe().groups } : []
        var request = SpawnRequest(
            name: plan.processName, arguments: command.arguments, user: plan.user, groups: groups,
            descriptors: files.descriptors,
            console: ConsoleLog(number: numbers.console, path: plan.consoleLog, limit: plan.consoleLimit),
            errorLog: plan.errorLog, limits: Self.limits(plan))
        request.jail = Self.jail(binary, plan)
        let name = plan.processName
        undo.add { [self] in try await processes.remove(name) }
        do {
            let process = try await withWorkDeadline(deadlines.supervisor, "starting QEMU") { [supervisor, request] in
                try await supervisor.spawn(request)
            }
            return (process, stream, command, files.state)
        } catch let error as CoveyError where error.code == .conflict {
            // Somebody else's process has the name, and must not be ended.
            undo.dropLast()
            throw error
        }
    }

    /// Only the distribution's QEMU is jailed: another build, or a wrapper, may need any file of the host.
    static func jail(_ binary: String, _ plan: LaunchPlan) -> Jail? {
        guard parentFolder(binary) == "/usr/bin" else { return nil }
        let devices = ["/dev/null", "/dev/urandom"] + (plan.accelerator == .kvm ? ["/dev/kvm"] : [])
        let own = [binary, "/usr/share/qemu", "/usr/share/seabios"]
        return Jail(mounts: Jail.libraries + (own + devices).map { Jail.Mount($0) })
    }

    static func limits(_ plan: LaunchPlan) -> ResourceLimits {
        let guest = GuestSize(
            memory: plan.memory, cpus: plan.cpus, accelerator: plan.accelerator,
            hasTemplate: plan.state?.template != nil)
        // A thread a CPU, up to 64 for the disks, and a handful of QEMU's own.
        let extra: Int = plan.tuning.ioThread ? QEMUCommandLine.ioThreadPool + 1 : 0
        return ResourceLimits(
            memory: memoryLimit(for: plan.awaitsMigration ? plan.memory : plan.ownMemory, of: guest),
            tasks: plan.cpus + 96 + extra, cpus: plan.cpuLimit, requiresCPULimit: plan.requiresCPULimit, openFiles: 1024
        )
    }

    /// The guest's memory counts as QEMU's, and so do its translation cache, heap and the page tables of both.
    static func memoryLimit(for used: ByteCount, of size: GuestSize) -> ByteCount {
        // The guest's kernel keeps tables for all of its memory, and returns free pages only in blocks of 2 MiB.
        let touched = ByteCount(min(used.bytes + used.bytes / 2 + size.memory.bytes / 32, size.memory.bytes))
        let guest = size.hasTemplate ? touched.costWithTemplate : touched
        let overhead = ByteCount.mebibytes(256).bytes + ByteCount.mebibytes(16).bytes * Int64(size.cpus)
        let cache = size.accelerator == .kvm ? 0 : QEMUCommandLine.translationCache(for: size.memory).bytes
        return ByteCount(guest.bytes + overhead + cache + guest.bytes / 128)
    }

    /// What QEMU said before it ended, with the files' names instead of descriptors.
    private func failure(_ plan: LaunchPlan, _ end: ExitWatch.End, _ error: any Error) async -> CoveyError {
        let how =
            switch end.status {
            case .exited(let status): "exited with status \(status)"
            case .signalled(let signal): "was killed by signal \(signal)"
            case nil: "exited"
            }
        let log: [UInt8]
        do { log = try await pool.run { try readFile(plan.errorLog, limit: 1 << 20) } } catch { log = [] }
        let text = Self.readable(String(decoding: log.suffix(4096), as: UTF8.self), plan)
        guard !text.isEmpty else {
            return CoveyError(.failure, "QEMU \(how) before it responded", cause: error)
        }
        if plan.state != nil {
            return CoveyError(.corrupt, "QEMU cannot restore the saved memory: it \(how): \(text)")
        }
        return CoveyError(
            .failure, "QEMU \(how): \(text)",
            remedy: "check the host with covey doctor; import the kernel or image again if it is damaged")
    }

    /// The last lines of a log, with the program's name and option taken off and descriptors shown as their files.
    static func readable(_ log: String, _ plan: LaunchPlan) -> String {
        let numbers = DescriptorNumbers(plan)
        var names: [(Int32, String)] = [
            (numbers.kernel, plan.kernel), (numbers.initramfs, plan.initramfs),
        ]
        for (disk, number) in zip(plan.disks, numbers.disks) {
            names.append((number.file, disk.path))
            if let below = number.backing, let path = disk.backing { names.append((below, path)) }
            names += zip(number.between, disk.between)
        }
        let lines = log.split(separator: "\n").suffix(3).map { line in
            var words = line.split(separator: " ").map(String.init)
            if words.first?.hasSuffix("\(QEMUBinary.name):") == true { words.removeFirst() }
            // The option that it complains of is ours, and says nothing to the user.
            if words.first?.hasPrefix("-") == true, let option = words.firstIndex(where: { $0.hasSuffix(":") }) {
                words.removeSubrange(...option)
            }
            return words.map { word in
                for (number, path) in names {
                    for shown in ["/dev/fd/\(number)", "/dev/fdset/\(number)"] {
                        let bare = word.trimming { !($0 == "/" || $0.isNumber || $0.isLetter) }
                        if bare == shown { return path }
                    }
                }
                return word
            }.joined(separator: " ")
        }
        return lines.joined(separator: "; ")
    }
}

extension KVMDevice {
    /// The groups that a process needs to open it.
    fileprivate var groups: [UInt32] {
        switch self {
        case .works(.group(let group)): [group]
        case .works(.everyone), .works(.rootOnly), .absent, .forbidden, .failing: []
        }
    }
}

extension String {
    /// The text without the characters at both ends that match.
    fileprivate func trimming(_ matches: (Character) -> Bool) -> Substring {
        var rest = self[...]
        while let first = rest.first, matches(first) { rest.removeFirst() }
        while let last = rest.last, matches(last) { rest.removeLast() }
        return rest
    }
}
