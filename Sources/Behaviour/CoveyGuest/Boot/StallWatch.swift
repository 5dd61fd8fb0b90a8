internal import CoveySystem

/// The deadline of a polling loop in the guest. Time in which the guest does not run, or is busy, does not count.
///
/// The guest's clock keeps running while an overloaded host keeps its vCPU waiting, so the loop counts its own samples instead.
struct StallWatch {
    static let interval = Duration.milliseconds(250)
    /// Work that never ends is given up after this multiple of the limit.
    private static let mostFactor = 20

    private let allowed: Int
    private let isBusy: () -> Bool
    private var lastSample: ContinuousClock.Instant
    private var samples = 0
    private var idleSamples = 0

    init(limit: Duration, at now: ContinuousClock.Instant = .now, isBusy: @escaping () -> Bool = StallWatch.othersRun) {
        allowed = Int((limit / Self.interval).rounded(.up))
        self.isBusy = isBusy
        lastSample = now
    }

    mutating func hasExpired(at now: ContinuousClock.Instant = .now) -> Bool {
        guard lastSample.duration(to: now) >= Self.interval else { return false }
        lastSample = now
        samples += 1
        if !isBusy() { idleSamples += 1 }
        return idleSamples >= allowed || samples >= allowed * Self.mostFactor
    }

    /// Whether a task other than the caller is running, or waits for a disk.
    static func othersRun() -> Bool {
        let lines = ((try? readText("/proc/stat")) ?? "").split(separator: "\n")
        return lines.filter { $0.hasPrefix("procs_") }.compactMap { Int($0.drop { !$0.isNumber }) }.reduce(0, +) > 1
    }
}
