package import CoveyModel
internal import CoveySystem
internal import Synchronization

/// How far builds are, for those who watch.
package final class ProgressBoard: Sendable {
    private let stages = Mutex<[String: [OperationStage]]>([:])
    private let signal = Signal()

    func report(_ target: String, _ stage: OperationStage) {
        var stage = stage
        if let total = stage.total, stage.done == total { stage.state = .done }
        let reported = stage
        stages.withLock { stages in
            var list = stages[target] ?? []
            if let index = list.firstIndex(where: { $0.name == reported.name }) {
                list[index] = reported
            } else {
                // Stages with a known end may go on beside each other: layers do.
                for index in list.indices where list[index].total == nil { list[index].state = .done }
                list.append(reported)
            }
            stages[target] = list
        }
        signal.notify()
    }

    func clear(_ target: String) {
        stages.withLock { _ = $0.removeValue(forKey: target) }
        signal.notify()
    }

    /// The stages of the work on a target, by the target's id.
    package func stages(of target: String) -> [OperationStage] { stages.withLock { $0[target] ?? [] } }

    /// Yields after each change from now on and, if `atOnce`, also before the first.
    package func changes(atOnce: Bool = false) -> AsyncStream<Void> {
        defer { if atOnce { signal.notify() } }
        return signal.subscribe()
    }
}
