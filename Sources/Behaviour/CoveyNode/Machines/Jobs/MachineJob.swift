internal import CoveyModel
internal import CoveySystem
internal import Logging

/// Slow work for a VM. It runs in a background task, and its result is handled in a turn of the worker.
///
/// A job is idle, then running, then finished or cancelled. A cancelled job delivers no result.
protocol MachineJob: MessageHook {
    associatedtype Output: Hashable & Sendable

    var vm: MachineContext { get }
    var task: JobTask { get }

    /// Handles the result. It is called again if a store outage interrupts it.
    func finish(_ result: Result<Output, CoveyError>) async throws
}

/// The background task of a job.
final class JobTask {
    /// Results of other attempts are stale.
    fileprivate var attempt = 0
    /// Nil if the job is idle, or if a run owns its task.
    fileprivate var owned: Task<Void, Never>?
}

private struct JobResult<Output: Hashable & Sendable>: WorkerMessage {
    let job: ObjectIdentifier
    let attempt: Int
    let outcome: Result<Result<Output, CoveyError>, FaultInjected>
}

extension MachineJob {
    /// Whether work that was launched without a run is in progress.
    var isRunning: Bool { task.owned != nil }

    /// Starts the work. It is cancelled when the VM is deleted, the worker exits, or `run` ends.
    func launch(in run: ActiveRun? = nil, _ work: @escaping @Sendable () async throws -> Output) {
        task.launch(for: vm, in: run, work)
    }

    /// Discards the result, and stops the work unless a run owns it.
    func cancel() async {
        task.attempt += 1
        task.owned?.cancel()
        await task.owned?.value
        task.owned = nil
    }

    func handle(_ message: any WorkerMessage) async throws {
        guard let result = message as? JobResult<Output>, result.job == ObjectIdentifier(task),
            result.attempt == task.attempt
        else { return }
        task.owned = nil
        try await finish(try result.outcome.get())
    }
}

extension JobTask {
    fileprivate func launch<Output: Hashable & Sendable>(
        for vm: MachineContext, in run: ActiveRun?, _ work: @escaping @Sendable () async throws -> Output
    ) {
        owned?.cancel()
        attempt += 1
        let body: @Sendable () async -> Void = { [job = ObjectIdentifier(self), attempt] in
            let outcome: Result<Result<Output, CoveyError>, FaultInjected>
            do {
                let output = try await work()
                outcome = .success(.success(output))
            } catch is CancellationError where Task.isCancelled {
                return vm.logger.debug("job cancelled")
            } catch let fault as FaultInjected {
                outcome = .failure(fault)
            } catch {
                outcome = .success(.failure(CoveyError.wrapping(error)))
            }
            vm.post(JobResult(job: job, attempt: attempt, outcome: outcome), run: run?.generation)
        }
        if let run { run.spawn(body) } else { owned = Task { await body() } }
    }
}

/// The output of a job that has none.
struct Done: Hashable, Sendable {}
