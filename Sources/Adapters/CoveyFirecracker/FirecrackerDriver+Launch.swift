internal import CoveyModel
internal import CoveySystem
package import CoveyVMM

extension FirecrackerDriver {
    package func launch(_ plan: LaunchPlan) async throws -> any RunningVMM {
        guard let binary = FirecrackerBinary.find(binary) else {
            throw CoveyError(
                .unsupported, "\(self.binary ?? FirecrackerBinary.name) is not installed",
                remedy: "\(FirecrackerVersion.installation); or use --driver qemu")
        }
        try Self.check(plan)
        return try await UndoList.undoingOnFailure { try await start(plan, binary, $0) }
    }

    /// Devices have the interrupts 5 to 23, of which VMGenID and VMClock take one each.
    /// Source: Firecracker, src/vmm/src/arch/x86_64/layout.rs, src/vmm/src/device_manager/acpi.rs.
    static let mostDevices = 17

    /// What a plan must not ask of Firecracker. Errors: ``ErrorCode/invalid``, ``ErrorCode/unsupported``.
    static func check(_ plan: LaunchPlan) throws(CoveyError) {
        guard plan.accelerator == .kvm else {
            throw CoveyError(
                .unsupported, "Firecracker does not support emulation",
                remedy: "use --accel kvm or auto, or --driver qemu")
        }
        guard (1...32).contains(plan.cpus) else {
            throw CoveyError(
                .invalid, "Firecracker supports 1 to 32 CPUs, but \(plan.name) requests \(plan.cpus)",
                remedy: "use fewer CPUs, or use --driver qemu")
        }
        guard plan.memory >= .mebibytes(32), plan.memory.bytes % (1 << 20) == 0 else {
            throw CoveyError(
                .invalid, "\(plan.memory) of memory is not supported", remedy: "use whole MiB, at least 32M")
        }
        guard plan.user != 0 else { throw CoveyError(.invalid, "a VMM must not run as root") }
        guard plan.shares.isEmpty else {
            throw CoveyError(
                .unsupported, "Firecracker does not support shared directories", remedy: "use --driver qemu")
        }
        guard plan.slots == 0, plan.disks.allSatisfy({ $0.slot == nil }) else {
            throw CoveyError(
                .unsupported, "the Firecracker driver does not support disk hot-plug",
                remedy: "stop the VM first, or use --driver qemu")
        }
        let devices = FirecrackerRequest.neededDevices(plan)
        guard devices <= mostDevices else {
            throw CoveyError(
                .invalid, "vm \(plan.name) has \(devices) devices, but Firecracker supports \(mostDevices)",
                remedy: "give it fewer volumes or networks")
        }
        for disk in plan.disks { try check(disk) }
        for interface in plan.interfaces {
            guard (68...65_535).contains(interface.mtu), interface.mac.isUnicast else {
                throw CoveyError(
                    .invalid,
                    "invalid network interface: MAC address \(interface.mac), MTU \(interface.mtu)")
            }
        }
        let socket = "\(plan.firecrackerFolder)/\(FirecrackerPlaces.guestSocket)"
        guard socket.utf8.count <= longestSocketPath else {
            throw CoveyError(
                .invalid, "the socket path \(socket) is longer than \(longestSocketPath) bytes",
                remedy: "give the daemon a shorter --root")
        }
    }

    private static func check(_ disk: DiskPlan) throws(CoveyError) {
        guard disk.format == .raw, disk.backing == nil, disk.between.isEmpty else {
            throw CoveyError(
                .unsupported, "the disk \(disk.path) is a qcow2 overlay, but Firecracker supports only raw disks",
                remedy: "this disk was created for QEMU: use --driver qemu, or create a new VM, which gets a raw "
                    + "disk regardless of disk.strategy")
        }
        // The agent is told the disks' names, in order, separated by commas.
        guard !disk.serial.isEmpty, disk.serial.utf8.count <= 20,
            disk.serial.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) })
        else { throw CoveyError(.invalid, "the disk name \(disk.serial) is invalid") }
    }

    private func start(_ plan: LaunchPlan, _ binary: String, _ undo: UndoList) async throws -> FirecrackerMachine {
        let places = FirecrackerPlaces()
        let files = try await pool.run { try FirecrackerFiles(plan, places, undo: undo) }
        let taps = plan.interfaces.isEmpty ? nil : try TapBroker(for: plan.interfaces, reactor: reactor, pool: pool)
        let process = try await spawn(plan, binary, files, taps, undo)
        let watch = ExitWatch(plan.processName, supervisor) {}
        do {
            var handle = plan.firecrackerHandle(version: "", process: process.identity)
            let api = FirecrackerAPI(socket: handle.controlSocket, reactor: reactor)
            let version = try await ready(api, watch)
            guard let known = FirecrackerVersion(version), known.defect == nil else {
                throw CoveyError(
                    .unsupported, "Firecracker \(version) \(FirecrackerVersion(version)?.defect ?? "is not a version")",
                    remedy: "install the latest release")
            }
            handle.vmmVersion = known.description
            if let taps {
                try await taps.serve { try await configure(plan, api, known) }
            } else {
                try await configure(plan, api, known)
            }
            undo.clear()
            return FirecrackerMachine(
                handle: handle, api: api, watch: watch, pool: pool, deadlines: deadlines,
                state: plan.state == nil ? .notStarted : .paused, isAdopted: false)
        } catch {
            // A process that has ended says more than the connection that ended with it.
            let code = (error as? CoveyError)?.code
            guard code == .unavailable || code == .deadline else {
                watch.cancel()
                var error = CoveyError.wrapping(error)
                error.message = Self.readable(error.message, plan)
                throw error
            }
            let end = await watch.end(within: .seconds(1))
            watch.cancel()
            throw await explained(error, end, plan, files.log)
        }
    }

    private func configure(_ plan: LaunchPlan, _ api: FirecrackerAPI, _ version: FirecrackerVersion) async throws {
        let places = FirecrackerPlaces()
        guard let state = plan.state else {
            for request in FirecrackerRequest.configuration(plan, places, version) {
                try await api.send(request, within: deadlines.request)
            }
            return
        }
        do {
            for request in FirecrackerRequest.restoration(plan, state, places, version) {
                try await api.send(request, within: deadlines.load(plan.memory))
            }
        } catch let error as CoveyError where error.code == .failure {
            throw CoveyError(.corrupt, "Firecracker cannot restore the saved memory", cause: error)
        }
    }

    private func spawn(
        _ plan: LaunchPlan, _ binary: String, _ files: FirecrackerFiles, _ taps: TapBroker?, _ undo: UndoList
    ) async throws -> SupervisedProcess {
        var groups: [UInt32] = []
        if case .usable(let group?) = await facts().kvm { groups = [group] }
        let places = FirecrackerPlaces()
        var request = SpawnRequest(
            name: plan.processName,
            arguments: [
                binary, "--id", plan.processName, "--api-sock", FirecrackerPlaces.controlSocket,
                "--log-path", FirecrackerPlaces.log, "--level", "Warning",
                "--metrics-path", FirecrackerPlaces.path(places.metrics),
            ],
            // A thread's default stack of 2 MiB would be resident as one huge page.
            environment: ["RUST_MIN_STACK": "\(1920 << 10)"],
            workingDirectory: "/\(FirecrackerPlaces.folder)", user: plan.user, groups: groups,
            descriptors: files.descriptors,
            // The guest's serial port is its standard output.
            console: ConsoleLog(number: 1, path: plan.consoleLog, limit: plan.consoleLimit), errorLog: plan.errorLog,
            limits: Self.limits(plan))
        request.jail = try await pool.run { try Self.jail(binary, plan) }
        if let taps {
            request.jail?.tapChannel = places.tapChannel
            request.descriptors.append(PassedDescriptor(taps.channel, as: places.tapChannel))
        }
        let name = plan.processName
        undo.add { [self] in try await processes.remove(name) }
        do {
            return try await withWorkDeadline(deadlines.supervisor, "starting Firecracker") { [supervisor, request] in
                try await supervisor.spawn(request)
            }
        } catch let error as CoveyError where error.code == .conflict {
            // Somebody else's process has the name, and must not be ended.
            undo.dropLast()
            throw error
        }
    }

    /// Blocks.
    static func jail(_ binary: String, _ plan: LaunchPlan) throws -> Jail {
        // The official releases are static. Another build names its loader near its start.
        let program = try openFile(binary, .readOnly)
        let head = try readBytes(program.raw, at: 0, count: 1024, binary)
        let isDynamic = head.indices.contains { head[$0] == UInt8(ascii: "/") && head[$0...].starts(with: "/ld-".utf8) }
        let own: [Jail.Mount] = [
            .init(binary), .init("/dev/kvm"),
            // It only has to open: the tap broker replaces the descriptor.
            .init("/dev/null", at: "/dev/net/tun"),
            .init(plan.firecrackerFolder, at: "/\(FirecrackerPlaces.folder)", isWritable: true),
            .init(parentFolder(plan.firecrackerMemory), at: "/\(FirecrackerPlaces.memoryDirectory)", isWritable: true),
        ]
        return Jail(mounts: (isDynamic ? Jail.libraries : []) + own)
    }

    /// The guest's memory counts as Firecracker's, and so do the holes that it fills in a template and the copy that it
    /// writes for a fork. It has a thread a CPU, and a handful of its own.
    static func limits(_ plan: LaunchPlan) -> ResourceLimits {
        let guest = plan.state?.template == nil ? plan.memory : plan.memory.costWithTemplate
        let overhead = ByteCount.mebibytes(128).bytes + plan.memory.bytes / 128
        return ResourceLimits(
            memory: ByteCount(guest.bytes + plan.memory.bytes + overhead), tasks: plan.cpus + 16, cpus: plan.cpuLimit,
            requiresCPULimit: plan.requiresCPULimit,
            openFiles: 4096
        )
    }

    /// Waits until Firecracker answers. Returns its version.
    private func ready(_ api: FirecrackerAPI, _ watch: ExitWatch) async throws -> String {
        try await withWorkDeadline(deadlines.ready, "connecting to Firecracker's API socket") { [deadlines] in
            while true {
                do {
                    return try await api.version(within: deadlines.request)
                } catch let error as CoveyError where error.code == .unavailable {
                    if await watch.end(within: .milliseconds(2)) != nil { throw error }
                }
            }
        }
    }

    /// What Firecracker said before it ended or fell silent; a refusal has its reason in the answer.
    private func explained(
        _ error: any Error, _ end: ExitWatch.End?, _ plan: LaunchPlan, _ log: SharedDescriptor
    ) async -> CoveyError {
        var error = CoveyError.wrapping(error)
        if let end {
            let how =
                switch end.status {
                case .exited(let status): "exited with status \(status)"
                case .signalled(let signal): "was killed by signal \(signal)"
                case nil: "exited"
                }
            error = CoveyError(.failure, "Firecracker \(how) before it responded", cause: error)
        }
        let text: [UInt8]
        do {
            text = try await pool.run {
                let said = fileExists(plan.errorLog) ? try readFile(plan.errorLog, limit: 1 << 20) : []
                return try (readSome(log.raw, limit: 65536) ?? []) + said
            }
        } catch { text = [] }
        let lines = String(decoding: text.suffix(4096), as: UTF8.self).split(separator: "\n").suffix(3)
        if !lines.isEmpty { error.message += ": \(Self.readable(lines.joined(separator: "; "), plan))" }
        return error
    }

    /// A text with the files' own names instead of their descriptors'.
    static func readable(_ text: String, _ plan: LaunchPlan) -> String {
        let places = FirecrackerPlaces()
        var names = [(places.kernel, plan.kernel), (places.initramfs, plan.initramfs)]
        if let state = plan.state { names.append((places.base(of: state), state.path)) }
        names += plan.disks.enumerated().map { (places.disk($0), $1.path) }
        // The longer numbers first: one may be the beginning of another.
        return names.sorted { $0.0 > $1.0 }.reduce(text) { text, name in
            text.split(separator: FirecrackerPlaces.path(name.0), omittingEmptySubsequences: false)
                .joined(separator: name.1)
        }
    }
}
