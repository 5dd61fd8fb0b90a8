internal import CoreMetrics
internal import CoveyModel
internal import CoveySystem

/// A counter or a histogram of the daemon. Every label has a small, fixed set of values.
package struct Instrument: Sendable {
    /// Its Prometheus name.
    package let name: String
    let help: String
    let labels: [String]
    /// The label values whose series start at zero, so that their first event shows as an increase.
    var initial: [[String]] = []

    /// Adds to the counter with these label values.
    package func count(_ values: String..., by amount: Int = 1) {
        Counter(label: name, dimensions: Array(zip(labels, values))).increment(by: amount)
    }

    /// Adds a duration to the histogram with these label values.
    package func observe(_ duration: Duration, _ values: String...) {
        Timer(label: name, dimensions: Array(zip(labels, values))).recordNanoseconds(
            max(duration, .zero).wholeNanoseconds)
    }

    /// Runs `body`, and observes how long it took. The last label is `ok` or the error's code.
    package func measure<T>(_ value: String, _ body: () async throws -> T) async rethrows -> T {
        let start = ContinuousClock.now
        do {
            let result = try await body()
            observe(.now - start, value, "ok")
            return result
        } catch {
            observe(.now - start, value, CoveyError.wrapping(error).code.rawValue)
            throw error
        }
    }
}

extension Instrument {
    /// By method and result.
    package static let calls = Instrument(
        name: "covey_rpc_calls_total", help: "API calls that have ended, by gRPC status.", labels: ["method", "code"])
    /// By method.
    package static let callTime = Instrument(
        name: "covey_rpc_duration_seconds", help: "How long API calls without a stream took.", labels: ["method"])
    /// By operation and result.
    package static let storeTime = Instrument(
        name: "covey_store_request_duration_seconds", help: "How long requests to the store took.",
        labels: ["operation", "result"])
    /// Without labels.
    package static let placementWait = Instrument(
        name: "covey_scheduler_wait_seconds", help: "From the creation of a VM to its placement.", labels: [],
        initial: [[]])
    /// By stage.
    package static let bootStage = Instrument(
        name: "covey_boot_stage_duration_seconds", help: "How long the stages of VM starts took.", labels: ["stage"])
    /// By source and result.
    package static let imageTime = Instrument(
        name: "covey_image_build_duration_seconds", help: "How long pulls, imports and builds of images took.",
        labels: ["source", "result"])
    /// By kind.
    package static let peerBytes = Instrument(
        name: "covey_peer_received_bytes_total",
        help: "Bytes received from other nodes: images and kernels, or replicas and stopped VMs.", labels: ["kind"],
        initial: [["artifact"], ["vm"]])
    /// Without labels.
    package static let fencings = Instrument(
        name: "covey_fencings_total", help: "Silent nodes that this node's controller has fenced.", labels: [],
        initial: [[]])
    /// Without labels.
    package static let failovers = Instrument(
        name: "covey_failovers_total", help: "VMs that this node's controller has failed over.", labels: [],
        initial: [[]])
    /// By outcome.
    package static let taskAttempts = Instrument(
        name: "covey_task_attempts_total", help: "Attempts of tasks that this node's controller has seen end.",
        labels: ["outcome"], initial: AttemptResult.Outcome.allCases.map { [$0.rawValue] })
    /// Without labels.
    package static let taskWait = Instrument(
        name: "covey_task_wait_seconds", help: "From the creation of a task to its first attempt.", labels: [],
        initial: [[]])
    /// Without labels.
    package static let droppedSpans = Instrument(
        name: "covey_trace_dropped_spans_total", help: "Spans that did not reach the collector.", labels: [],
        initial: [[]])

    static let all = [
        calls, callTime, storeTime, placementWait, bootStage, imageTime, peerBytes, fencings, failovers, taskAttempts,
        taskWait, droppedSpans,
    ]
}
