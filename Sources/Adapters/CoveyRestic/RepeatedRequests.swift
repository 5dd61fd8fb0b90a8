/// Measures how long each of restic's requests has been failing.
///
/// Every attempt reads its data again, so the I/O of a restic that cannot reach its server looks like progress.
struct RepeatedRequests {
    private struct Series {
        var line: String
        var first: Duration
        var last: Duration
    }

    private let limit: Duration
    private var series: [String: Series] = [:]

    init(limit: Duration) { self.limit = limit }

    /// The failure to end restic with, once a request has been repeated for longer than the limit.
    mutating func failure(in retries: ResticRetries, after elapsed: Duration) -> ResticFailure? {
        let known = series
        series = [:]
        for (request, line) in retries.latest {
            var entry = known[request] ?? Series(line: line, first: elapsed, last: elapsed)
            // Each retry has another random delay.
            if entry.line != line {
                if elapsed - entry.last > limit { entry.first = elapsed }
                entry.line = line
                entry.last = elapsed
            }
            series[request] = entry
        }
        return series.values.first { $0.last - $0.first > limit }.map {
            ResticFailure(retry: $0.line, isAboutLock: false)
        }
    }
}
