/// The requests that restic says it will repeat. Since 0.17 it does so for 15 minutes, also for a wrong key or a full disk.
struct ResticRetries {
    private static let marker = " returned error, retrying after "
    /// Three take about five seconds.
    private static let mostFutile = 3
    /// restic renews its lock every five minutes, and decides itself when a failed renewal must end the command.
    private static let firstRenewal = Duration.seconds(240)
    private static let lastingReasons = [
        "read-only file system", "not a directory", "is a directory", "operation not permitted",
    ]

    /// Each has the form `Save(<data/1a2b>) returned error, retrying after 1.2s: REASON`.
    private let lines: [String]

    init(errors: [UInt8]) {
        let complete = errors[..<(errors.lastIndex(of: UInt8(ascii: "\n")) ?? 0)]
        lines = ResticFailure.lines(of: Array(complete)).filter { $0.contains(Self.marker) }
    }

    var last: String? { lines.last }

    /// The last line about each request, except those about locks.
    var latest: [String: String] {
        lines.filter { !Self.isAboutLock($0) }.reduce(into: [:]) { latest, line in
            guard let marker = line.firstRange(of: Self.marker) else { return }
            latest[String(line[..<marker.lowerBound])] = line
        }
    }

    /// The failure to end restic with, once more retries are not worth waiting for.
    func failure(after elapsed: Duration) -> ResticFailure? {
        let futile = lines.filter { Self.isFutile($0, after: elapsed) }
        guard futile.count >= Self.mostFutile, let line = futile.last else { return nil }
        return ResticFailure(retry: line, isAboutLock: Self.isAboutLock(line))
    }

    private static func isFutile(_ line: String, after elapsed: Duration) -> Bool {
        // Nothing has been transferred yet, so nothing is lost by giving up.
        if line.contains("(<config") { return true }
        // A lock that cannot be removed leaves the command's result intact.
        if isAboutLock(line), line.contains("Remove(") || elapsed >= firstRenewal { return false }
        let kind = ResticFailure.kind(of: line)
        return kind == .refused || kind == .full || lastingReasons.contains { line.contains($0) }
    }

    private static func isAboutLock(_ line: String) -> Bool { line.contains("(<lock") || line.contains("List(lock)") }
}
