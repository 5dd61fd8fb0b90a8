internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem

/// Runs restic on a store, in a temporary directory of its own. Errors: ``ResticFailure`` if it exits with one.
struct ResticCommands: Sendable {
    private static let lockRetryDelay = Duration.seconds(3)

    let scratch: String
    private let pool = BlockingPool("covey-restic")

    @discardableResult
    func run(_ arguments: [String], _ access: BackupAccess, _ pipe: ResticProcess.Pipe? = nil) async throws
        -> ResticWarnings
    {
        let directory = "\(scratch)/restic-\(UInt64.random(in: .min ... .max))"
        let result = await Result<ResticWarnings, any Error> {
            let plan = try await pool.run { try ResticInvocation(access, in: directory).prepare(arguments) }
            return try await ResticProcess.run(plan, pipe)
        }
        try await pool.run { @Sendable () throws in try removeTree(directory) }
        return try result.get()
    }

    /// Runs a command that locks the repository. It removes the locks of dead processes, and waits for the others.
    @discardableResult
    func runLocking(
        _ arguments: [String], _ access: BackupAccess, _ pipe: ResticProcess.Pipe? = nil, patience: Duration
    ) async throws -> ResticWarnings {
        let deadline = ContinuousClock.now + patience
        var delay = Duration.zero
        while true {
            do { return try await run(arguments, access, pipe) } catch let failure as ResticFailure
                where failure.kind == .locked && ContinuousClock.now < deadline
            {
                try await run(["unlock"], access)
            }
            // Nothing announces that another host has released its lock.
            try await Task.sleep(for: delay)
            delay = min(delay * 2 + Self.lockRetryDelay, .seconds(30))
        }
    }
}

extension Result where Failure == any Error {
    fileprivate init(_ body: () async throws -> Success) async {
        do { self = .success(try await body()) } catch { self = .failure(error) }
    }
}
