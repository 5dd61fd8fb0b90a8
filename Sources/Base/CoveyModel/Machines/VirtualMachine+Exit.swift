extension VirtualMachine {
    /// Whether it is what its spec calls ready.
    package var isReady: Bool { status.conditions.contains { $0.type == .ready && $0.state == .yes } }

    /// Whether its command has exited. Errors: why it will have no exit code.
    ///
    /// - Parameter image: Its image, which may supply the command.
    package func hasExited(image: ImageConfiguration) throws(CoveyError) -> Bool {
        if status.exitCode != nil { return true }
        if isIdleSleeper { return false }
        let name = metadata.name
        switch status.phase {
        case .stopped, .failed:
            // A VM that has not started yet, or is about to be started again, may still end.
            guard spec.wanted == .stopped || status.lastEnd != nil else { return false }
            throw status.lastError
                ?? CoveyError(
                    .failure, "vm \(name) stopped without an exit code from its command",
                    remedy: "for details: covey vm inspect \(name)")
        case .running where spec.mainProgram(in: image) == nil && isReady:
            throw CoveyError(
                .conflict, "vm \(name) has no command to wait for",
                remedy: "use --for stopped instead", resource: ResourceReference("vm", name))
        case .pending, .scheduled, .preparing, .starting, .running, .paused, .stopping, .deleting, .unknown:
            return false
        }
    }

    /// Whether the run that `before` was in, or was about to start, is over. With `--rm` only the deletion ends it.
    package func hasEndedRun(of before: VirtualMachine) -> Bool {
        if status.phase == .stopped || status.phase == .failed {
            let isRemoved = spec.removeWhenStopped && !spec.protected && status.runGeneration > 0
            return !isRemoved || willRunAgain
        }
        let isLaterRun = status.runGeneration > max(1, before.status.runGeneration)
        return isLaterRun && (status.exitCode == nil || status.restarts > before.status.restarts)
    }

    /// Whether a VM that is down is suspended, or is waiting for a start, a restart or its host.
    package var willRunAgain: Bool {
        if status.suspended != nil { return true }
        guard spec.wanted != .stopped else { return false }
        if spec.hold != nil || status.observedStart < spec.startRequest || status.observedRestart < spec.restartRequest
        {
            return true
        }
        guard let end = status.lastEnd else { return false }
        if end == .rebooted { return true }
        if end == .hostDown { return !spec.staysDownByPolicy(status) }
        return spec.restart.restarts(after: end, exitCode: status.exitCode, restarts: status.restarts)
    }
}

extension MachineSpec {
    /// The command that the VM ends with: its own, or else that of an image without an init.
    package func mainProgram(in image: ImageConfiguration) -> Program? {
        if runtime?.noCommand == true { return program }
        let usesImage = (task == nil || origin != nil) && image.initPath == nil && !image.mainArguments.isEmpty
        return program ?? (usesImage ? Program(arguments: image.mainArguments) : nil)
    }
}
