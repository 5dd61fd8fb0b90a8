internal import CoveyGuardProtocol
internal import CoveySystem
internal import CoveyValues
internal import Glibc

extension Guard {
    /// The event loop's timers do not count time in host suspend, so the deadline is polled.
    private static let fenceInterval = Duration.milliseconds(200)

    func changeFence(_ change: FenceChange, _ watchdog: FenceWatchdog?) throws -> GuardResponse {
        // Saved before the device is opened, so that the next guard knows of a timer that runs.
        if fence.watchdog != watchdog {
            fence.watchdog = watchdog
            saveOrNote()
        }
        let before = fence
        let isAccepted = fence.apply(change) { live[$0] != nil }
        // A guard that must kill cannot wait for swap.
        if before.covered.isEmpty, !fence.covered.isEmpty { _ = mlockall(MCL_CURRENT) }
        enforceFence()
        if fence != before, !fence.covered.isEmpty || !before.covered.isEmpty {
            if case .cover = change {
                do { try save() } catch {
                    fence = before
                    throw error
                }
            } else {
                // An older deadline in the file is an earlier one, unless it was shortened.
                if case .shorten = change { try save() } else { saveOrNote() }
            }
        }
        guard isAccepted else { throw CoveyError(.unavailable, "the VMs of the node's last epoch are being killed") }
        return .done
    }

    /// Kills what must not run, and keeps checking while anything is covered.
    func enforceFence() {
        if let fenceTimer { loop.cancel(fenceTimer) }
        fenceTimer = nil
        let now = bootTime()
        tendWatchdog(isNeeded: fence.isGuarding(at: now) { live[$0] != nil })
        guard !fence.covered.isEmpty || watchdog != nil else { return }
        for name in fence.covered where fence.forbids(name, at: now) {
            guard let process = live[name] else { continue }
            note("fencing process \(name): this node has lost contact with its cluster")
            table.fenced(name)
            do {
                try process.descriptor.send(SIGKILL)
                try groups.kill(name)
            } catch { note("\(error)") }
        }
        fenceTimer = loop.after(Self.fenceInterval) { [unowned self] in enforceFence() }
    }

    /// Feeds the watchdog while it is needed, and stops it otherwise. A failure is kept in ``watchdogFailure``.
    func tendWatchdog(isNeeded: Bool) {
        do {
            if let open = watchdog, !isNeeded || open.settings != fence.watchdog, try open.stop() { watchdog = nil }
            if isNeeded, watchdog == nil { watchdog = try fence.watchdog.map(WatchdogDevice.init) }
            try watchdog?.feed()
            watchdogFailure = nil
        } catch {
            let failure = "cannot use the watchdog \(fence.watchdog?.path ?? ""): \(error)"
            if failure != watchdogFailure { note(failure) }
            watchdogFailure = failure
        }
    }
}
