internal import CoveyModel
internal import CoveyTelemetry

extension VirtualMachine {
    /// Records the timeline of a start that has just made the VM ready, as metrics and as spans.
    ///
    /// - Parameter parent: See ``MachineStatus/trace``.
    func reportStart(endedAt end: Timestamp, parent: String?) {
        let stages = status.timeline.map { (name: $0.stage, time: Duration.milliseconds($0.milliseconds)) }
        for stage in stages { Instrument.bootStage.observe(stage.time, stage.name) }
        var start = end.advanced(by: stages.reduce(.zero) { $0 - $1.time })
        guard let span = TraceSpan("start", parent: parent, from: start) else { return }
        for stage in stages {
            let next = start.advanced(by: stage.time)
            TraceSpan("start.\(stage.name)", parent: span.traceparent, from: start)?.end(at: next)
            start = next
        }
        span.end(["covey.tenant": metadata.tenant, "covey.vm": metadata.name], at: end)
    }
}
