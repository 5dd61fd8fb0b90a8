internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM
internal import Logging

/// Ends the run of a guest whose kernel has halted because its VMM cannot be powered off, as after `poweroff -f`.
struct HaltHook: RunObserver {
    private static let interval = Duration.seconds(3)
    /// Linux ends its last line with this, or with this and "instead".
    private static let lastWords = "System halted"

    let vm: MachineContext
    let supervisor: any ProcessSupervisor

    func observe(_ milestone: RunMilestone, of run: ActiveRun) {
        guard case .attached = milestone, run.vmm is any HaltingVMM else { return }
        run.spawn { [vm, supervisor] in
            do {
                try await Self.awaitHalt(of: run, vm)
                run.post(VMMEvent.guestPoweredOff)
                try await supervisor.kill(run.vmm.handle.processName)
            } catch {
                if !Task.isCancelled { vm.logger.warning("cannot watch for a halt", metadata: ["error": "\(error)"]) }
            }
        }
    }

    private static func awaitHalt(of run: ActiveRun, _ vm: MachineContext) async throws {
        let log = vm.layout.console(vm.id)
        // The log has the earlier runs too.
        var seen = try await vm.pool.run { end(of: log) }
        while true {
            try await vm.clock.sleep(interval)
            guard isExecuting(run) else { continue }
            let current = try await vm.pool.run { end(of: log) }
            guard current != seen, current.line.contains("reboot: "), current.line.contains(lastWords) else { continue }
            // Any program of the guest can print those words.
            let pausedFor = run.state.pausedFor
            if let session = run.session, (try? await session.ping()) != nil {
                seen = current
            } else if isExecuting(run), run.state.pausedFor == pausedFor {
                return
            }
        }
    }

    private static func isExecuting(_ run: ActiveRun) -> Bool {
        !run.state.isPaused && !run.state.isSaving && !run.isHeld
    }

    /// The size and the last line of a log that may be rotated at any time. Blocks.
    private static func end(of path: String) -> (size: Int, line: String) {
        do {
            let file = try openFile(path, .readOnly)
            let size = Int(try FileFacts(descriptor: file.raw).size)
            let tail = try readBytes(file.raw, at: max(0, size - 128), count: 128, path)
            return (size, String(decoding: tail.split(separator: 10).last ?? [], as: UTF8.self))
        } catch { return (0, "") }
    }
}
