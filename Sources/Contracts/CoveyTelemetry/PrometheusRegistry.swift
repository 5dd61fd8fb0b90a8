package import CoreMetrics
internal import Synchronization

/// The swift-metrics backend. It keeps the series of each ``Instrument``, and ignores the metrics of libraries.
package final class PrometheusRegistry: MetricsFactory {
    /// The daemon's. Its first use bootstraps swift-metrics; until then instruments record nothing.
    package static let installed: PrometheusRegistry = {
        let registry = PrometheusRegistry()
        MetricsSystem.bootstrap(registry)
        return registry
    }()

    private let families: [String: Family]

    /// A registry that swift-metrics does not know.
    package init() {
        families = Dictionary(uniqueKeysWithValues: Instrument.all.map { ($0.name, Family($0)) })
    }

    /// All metrics.
    package func collect() -> [MetricFamily] { Instrument.all.compactMap { families[$0.name]?.collect() } }

    package func makeCounter(label: String, dimensions: [(String, String)]) -> any CounterHandler {
        families[label]?.series(dimensions.map(\.1)) ?? NOOPMetricsHandler.instance
    }

    package func makeTimer(label: String, dimensions: [(String, String)]) -> any TimerHandler {
        families[label]?.series(dimensions.map(\.1)) ?? NOOPMetricsHandler.instance
    }

    package func makeRecorder(label: String, dimensions: [(String, String)], aggregate: Bool) -> any RecorderHandler {
        NOOPMetricsHandler.instance
    }

    package func destroyCounter(_ handler: any CounterHandler) {}
    package func destroyRecorder(_ handler: any RecorderHandler) {}
    package func destroyTimer(_ handler: any TimerHandler) {}
}

private final class Family: Sendable {
    private let instrument: Instrument
    private let all: Mutex<[[String]: Series]>

    init(_ instrument: Instrument) {
        self.instrument = instrument
        all = Mutex(Dictionary(uniqueKeysWithValues: instrument.initial.map { ($0, Series()) }))
    }

    func series(_ values: [String]) -> Series? {
        all.withLock { all in
            if let known = all[values] { return known }
            if all.count < MetricFamily.seriesLimit { all[values] = Series() }
            return all[values]
        }
    }

    func collect() -> MetricFamily {
        let isCounter = instrument.name.hasSuffix("_total")
        var family = MetricFamily(instrument.name, isCounter ? .counter : .histogram, instrument.help)
        for (values, series) in all.withLock({ $0 }).sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
            let (labels, state) = (Array(zip(instrument.labels, values)), series.state.withLock { $0 })
            guard !isCounter else {
                family.add("\(state.count)", labels)
                continue
            }
            var below: Int64 = 0
            for (bound, count) in zip(Series.bounds, state.buckets) {
                below += count
                family.add("\(below)", labels + [("le", "\(bound)")], suffix: "_bucket")
            }
            family.add("\(state.count)", labels + [("le", "+Inf")], suffix: "_bucket")
            family.add("\(state.seconds)", labels, suffix: "_sum")
            family.add("\(state.count)", labels, suffix: "_count")
        }
        return family
    }
}

private final class Series: CounterHandler, TimerHandler {
    struct State {
        var count: Int64 = 0
        var seconds = 0.0
        var buckets = [Int64](repeating: 0, count: Series.bounds.count)
    }

    /// In seconds.
    static let bounds = [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 120, 600]

    let state = Mutex(State())

    func increment(by amount: Int64) { state.withLock { $0.count &+= amount } }

    func reset() { state.withLock { $0 = State() } }

    func recordNanoseconds(_ duration: Int64) {
        let seconds = Double(duration) / 1e9
        state.withLock { state in
            (state.count, state.seconds) = (state.count + 1, state.seconds + seconds)
            if let index = Self.bounds.firstIndex(where: { seconds <= $0 }) { state.buckets[index] += 1 }
        }
    }
}
