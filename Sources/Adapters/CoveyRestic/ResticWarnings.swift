/// What restic has printed to standard error before it exited with 0. It reports some failures in no other way.
struct ResticWarnings {
    private let lines: [String]

    init(errors: [UInt8]) { lines = ResticFailure.lines(of: errors) }

    /// A snapshot that could not be read, or the failure to list them.
    var unreadSnapshot: ResticFailure? {
        let line = lines.first { $0.hasPrefix("could not load snapshot") || $0.hasPrefix("Ignoring ") }
        return line.map { ResticFailure(.unlisted, line: $0) }
    }

    /// A file that could not be deleted, other than a lock. The first line with it has the reason.
    var undeletedFile: ResticFailure? {
        guard let line = lines.first(where: { $0.hasPrefix("unable to remove") && !$0.contains("lock") }) else {
            return nil
        }
        return ResticFailure(.notDeleted, line: lines.first { $0.hasPrefix("Remove(") } ?? line)
    }
}
