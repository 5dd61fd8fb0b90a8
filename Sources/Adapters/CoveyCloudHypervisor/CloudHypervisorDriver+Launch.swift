internal import CoveyModel
internal import CoveySystem
package import CoveyVMM

extension CloudHypervisorDriver {
    package func launch(_ plan: LaunchPlan) async throws -> any RunningVMM {
        guard let binary = HostCheck.find(binary) else {
            throw CoveyError(
                .unsupported, "\(self.binary ?? HostCheck.name) is not installed", remedy: "use --driver qemu")
        }
        try Self.check(plan)
        return try await UndoList.undoingOnFailure { try await start(plan, binary, $0) }
    }

    /// What a plan must not ask. Errors: ``ErrorCode/invalid``, ``ErrorCode/unsupported``.
    static func check(_ plan: LaunchPlan) throws(CoveyError) {
        guard plan.accelerator == .kvm else {
            throw CoveyError(
                .unsupported, "cloud-hypervisor requires KVM", remedy: "use --driver qemu")
        }
        guard plan.state == nil else {
            throw CoveyError(
                .unsupported, "the cloud-hypervisor driver cannot restore saved memory", remedy: "use --driver qemu")
        }
        guard (1...254).contains(plan.cpus) else {
            throw CoveyError(.invalid, "\(plan.cpus) CPUs are not supported", remedy: "use 1 to 254")
        }
        guard plan.memory >= .mebibytes(32), plan.memory.bytes % (1 << 20) == 0 else {
            throw CoveyError(
                .invalid, "\(plan.memory) of memory is not supported",
                remedy: "use whole MiB, at least 32M")
        }
        // One bus has 32 places; host bridge, channel, source of entropy and balloon are four of them.
        let devices = plan.disks.count + plan.interfaces.count + plan.shares.count
        guard devices <= 28 else {
            throw CoveyError(
                .invalid, "vm \(plan.name) has \(devices) disks, networks and shared directories; the limit is 28",
                remedy: "remove some of them")
        }
        guard plan.user != 0 else { throw CoveyError(.invalid, "a VMM must not run as root") }
        for disk in plan.disks {
            guard disk.serial.utf8.count <= 20 else {
                throw CoveyError(.invalid, "the serial \(disk.serial) is longer than 20 bytes")
            }
            guard disk.format == .qcow2 || (disk.backing == nil && disk.between.isEmpty) else {
                throw CoveyError(.invalid, "the raw disk \(disk.path) cannot have a backing file")
            }
        }
        for interface in plan.interfaces where !interface.mac.isUnicast {
            throw CoveyError(.invalid, "invalid network interface: MAC address \(interface.mac)")
        }
    }

    private func start(_ plan: LaunchPlan, _ binary: String, _ undo: UndoList) async throws -> CloudHypervisorMachine {
        let (process, taps) = try await spawn(plan, binary, undo)
        let api = CloudHypervisorAPI(socket: plan.controlSocket, reactor: reactor, within: deadlines.ready)
        do {
            let version = try await api.ping(within: deadlines.ready).version
            try await api.create(VMConfiguration(plan))
            for (index, interface) in plan.interfaces.enumerated() {
                try await api.add(
                    InterfaceRequest(id: "net\(index)", mac: "\(interface.mac)"), tap: taps[index])
            }
            let state = try await api.info().state
            guard state == .created else {
                throw CoveyError(.failure, "cloud-hypervisor started in state \(state.rawValue) instead of Created")
            }
            var handle = MachineHandle(
                plan: plan, driver: .cloudHypervisor,
                vmmVersion: version.first == "v" ? String(version.dropFirst()) : version,
                process: process.identity)
            handle.consoleInput = nil
            handle.guestSocket = HybridVsock(socket: plan.vsock, port: HybridVsock.agentPort).text
            undo.clear()
            return CloudHypervisorMachine(self, handle, first: nil)
        } catch is CancellationError {
            throw CancellationError()
        } catch {
            throw await failure(plan, error)
        }
    }

    /// Opens the files and starts the program. No copy of its socket is kept, so that the socket's end shows; the taps
    /// are still to be sent.
    private func spawn(
        _ plan: LaunchPlan, _ binary: String, _ undo: UndoList
    ) async throws -> (SupervisedProcess, [SharedDescriptor]) {
        let files = try await pool.run { [openTap] in try LaunchFiles(plan, undo: undo, openTap: openTap) }
        var request = SpawnRequest(
            name: plan.processName, arguments: Self.arguments(binary), user: plan.user,
            groups: await check().group.map { [$0] } ?? [], descriptors: files.descriptors,
            console: ConsoleLog(number: 1, path: plan.consoleLog, limit: plan.consoleLimit),
            errorLog: plan.errorLog, limits: Self.limits(plan))
        // It asks for the length of a tap's packets by the tap's name.
        request.isolatesNetwork = plan.interfaces.isEmpty
        let (name, wanted) = (plan.processName, request)
        undo.add { [self] in try await processes.remove(name) }
        do {
            let process = try await withWorkDeadline(deadlines.supervisor, "starting cloud-hypervisor") {
                [supervisor] in
                try await supervisor.spawn(wanted)
            }
            return (process, files.taps)
        } catch let error as CoveyError where error.code == .conflict {
            // Somebody else's process has the name, and must not be ended.
            undo.dropLast()
            throw error
        }
    }

    /// The program's arguments: everything about the machine goes over its socket. Source: Cloud Hypervisor,
    /// cloud-hypervisor/src/main.rs.
    static func arguments(_ binary: String) -> [String] {
        [
            binary, "--api-socket", "fd=\(DescriptorNumbers.control)", "--event-monitor", "fd=\(EventLog.number)",
            "--seccomp", "true",
        ]
    }

    /// The guest's memory counts as the VMM's, and so do its heap and the page tables of both.
    static func limits(_ plan: LaunchPlan) -> ResourceLimits {
        let overhead = ByteCount.mebibytes(256).bytes + ByteCount.mebibytes(16).bytes * Int64(plan.cpus)
        let devices = plan.disks.count + plan.interfaces.count + plan.shares.count
        return ResourceLimits(
            memory: ByteCount(plan.memory.bytes + overhead + plan.memory.bytes / 128),
            tasks: plan.cpus + 4 * devices + 64, cpus: plan.cpuLimit, requiresCPULimit: plan.requiresCPULimit,
            openFiles: 1024)
    }

    /// What the program said before it ended, where it has; otherwise what was answered.
    private func failure(_ plan: LaunchPlan, _ error: any Error) async -> any Error {
        // A connection ends a moment before its process has.
        guard CoveyError.wrapping(error).code == .unavailable else { return error }
        do {
            let name = plan.processName
            let end = try await withDeadline(.seconds(2), "waiting for cloud-hypervisor to exit") { [supervisor] in
                try await supervisor.waitForExit(name)
            }
            let how =
                switch end {
                case .known(.exited(let status)): "exited with status \(status)"
                case .known(.signalled(let signal)): "was killed by signal \(signal)"
                case .unknown: "exited"
                }
            let text = EventLog.text(try await log(plan.errorLog))
            return CoveyError(
                .failure, "cloud-hypervisor \(how)\(text.isEmpty ? " before it responded" : ": \(text)")",
                remedy: "check the host with covey doctor")
        } catch { return error }
    }
}
