internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import Glibc
internal import Synchronization

/// One run of restic, which may take hours: it has threads of its own, and a limit on stalls instead of a deadline.
final class ResticProcess: Sendable {
    /// What is connected to restic's standard input or output.
    enum Pipe: Sendable {
        /// While its writer is waiting for its own data, restic has not stalled.
        case input(PipeTransfer, isWaiting: @Sendable () -> Bool = { false })
        case output(PipeTransfer)
    }

    private enum Outcome {
        case succeeded(errors: [UInt8])
        case failed(ResticFailure)
        /// It has stalled, or repeats a request in vain.
        case abandoned(ResticFailure)
        case stopped(errors: [UInt8])
    }

    private static let stallLimit = Duration.seconds(300)
    /// Less I/O than this is a lock's refresh, or a keepalive.
    private static let leastProgress: Int64 = 128 << 10
    /// After its pipe has failed, restic gets this long to exit with the real cause.
    private static let grace = Duration.seconds(2)
    /// How long restic gets to release its lock after SIGINT.
    private static let stopLimit = Duration.seconds(5)
    private static let keptErrors = 16 << 10

    private let pid: Int32
    private let process: ProcessDescriptor
    private let errors: FileDescriptor
    /// This side of the ``Pipe``.
    private let stream: Mutex<FileDescriptor?>
    private let stopAt = Mutex<ContinuousClock.Instant?>(nil)

    /// Returns when restic has exited, with the last lines of its standard error. Errors: ``ResticFailure``, or else
    /// the pipe's.
    static func run(_ plan: SpawnPlan, _ pipe: Pipe?) async throws -> ResticWarnings {
        try Task.checkCancellation()
        let restic = try await onThread { try ResticProcess(plan, pipe) }.get()
        async let transferred = onThread { try restic.transfer(pipe) }
        let outcome = await withTaskCancellationHandler {
            await onThread { try restic.supervise(pipe) }
        } onCancel: {
            restic.stop(after: .zero)
        }
        let transfer = await transferred
        try Task.checkCancellation()
        switch try outcome.get() {
        case .failed(let failure), .abandoned(let failure): throw failure
        case .succeeded(let errors):
            try transfer.get()
            return ResticWarnings(errors: errors)
        case .stopped(let errors):
            // restic closes its pipe when it gives up on a server, and then keeps trying to release its lock there.
            let failure = ResticFailure(nil, errors: errors)
            if failure.kind != .other { throw failure }
            try transfer.get()
            return ResticWarnings(errors: errors)
        }
    }

    private init(_ plan: SpawnPlan, _ pipe: Pipe?) throws {
        var errorPipe = try makePipe()
        var dataPipe = try makePipe()
        let errorReader = errorPipe.takeFirst()
        let errorWriter = errorPipe.takeSecond()
        let reader = dataPipe.takeFirst()
        let writer = dataPipe.takeSecond()
        // F_SETPIPE_SZ. A refusal only costs context switches.
        _ = fcntl(reader.raw, 1031, 1 << 20)
        var plan = plan
        plan.descriptors[2] = errorWriter.raw
        var isInput = false
        switch pipe {
        case .input:
            plan.descriptors[0] = reader.raw
            isInput = true
        case .output: plan.descriptors[1] = writer.raw
        case nil: break
        }
        let own = try isInput ? writer.duplicate() : reader.duplicate()
        let spawned = try plan.start()
        try reader.close()
        try writer.close()
        try errorWriter.close()
        pid = spawned.pid
        process = spawned.takeDescriptor()
        errors = errorReader
        stream = Mutex(own)
    }

    private func stop(after delay: Duration) {
        let instant = ContinuousClock.now + delay
        stopAt.withLock { $0 = min($0 ?? instant, instant) }
    }

    /// A failed writer leaves the pipe open, since restic would take its end for the end of the data.
    private func transfer(_ pipe: Pipe?) throws {
        guard let descriptor = stream.withLock({ $0?.raw }) else { return }
        do {
            switch pipe {
            case .input(let body, _), .output(let body): try body(descriptor)
            case nil: break
            }
        } catch {
            stop(after: Self.grace)
            throw error
        }
        stream.withLock { $0 = nil }
    }

    /// Blocks until restic has exited, and stops it if it is asked to or makes no progress.
    private func supervise(_ pipe: Pipe?) throws -> Outcome {
        var text: [UInt8] = []
        var waits = [errors.raw, process.raw].map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
        let start = ContinuousClock.now
        var progress = (bytes: Int64(0), at: start)
        var repeated = RepeatedRequests(limit: Self.stallLimit)
        var futile: ResticFailure?
        var verdict: Outcome?
        var killAt: ContinuousClock.Instant?
        var hasExited = false
        while true {
            try check("poll", "restic") { poll(&waits, 2, 200) }
            if waits[0].revents != 0 {
                let part = try readSome(errors.raw) ?? []
                text = Array((text + part).suffix(Self.keptErrors))
                let retries = ResticRetries(errors: text)
                let elapsed = ContinuousClock.now - start
                futile = retries.failure(after: elapsed) ?? repeated.failure(in: retries, after: elapsed)
                if part.isEmpty { waits[0].fd = -1 }
            } else if hasExited {
                break
            }
            if waits[1].revents != 0, !hasExited {
                hasExited = true
                // Its ssh may be left. Until restic is reaped, no other process can have its group's id.
                kill(-pid, SIGKILL)
            }
            guard !hasExited else { continue }
            let now = ContinuousClock.now
            if let killAt {
                if now >= killAt { kill(-pid, SIGKILL) }
                continue
            }
            // Without I/O accounting in the kernel, a stall cannot be told from progress.
            let bytes = transferredBytes() ?? progress.bytes + Self.leastProgress
            if bytes - progress.bytes >= Self.leastProgress { progress = (bytes, now) }
            if case .input(_, let isWaiting) = pipe, isWaiting() { progress.at = now }
            if now - progress.at > Self.stallLimit {
                verdict = .abandoned(ResticFailure(stalledFor: Self.stallLimit, errors: text))
            }
            if let futile { verdict = .abandoned(futile) }
            if let instant = stopAt.withLock({ $0 }), now >= instant { verdict = .stopped(errors: text) }
            if verdict != nil {
                kill(pid, SIGINT)
                killAt = now + Self.stopLimit
            }
        }
        let ending = try process.reap()
        if let verdict { return verdict }
        return ending == .exited(0) ? .succeeded(errors: text) : .failed(ResticFailure(ending, errors: text))
    }

    /// What restic has read and written. Source: proc_pid_io(5).
    private func transferredBytes() -> Int64? {
        guard let text = try? readText("/proc/\(pid)/io") else { return nil }
        return text.split(separator: "\n").filter { $0.hasPrefix("rchar:") || $0.hasPrefix("wchar:") }
            .compactMap { Int64($0.dropFirst(7)) }.reduce(0, +)
    }

    private static func onThread<T: Sendable>(_ body: @escaping @Sendable () throws -> T) async -> Result<T, any Error>
    {
        await withCheckedContinuation { continuation in
            startThread(named: "covey-restic") { continuation.resume(returning: Result(catching: body)) }
        }
    }
}
