internal import CoveyModel

/// Bounds the replicas of each service, from the moment that it is complete until the next fault.
struct ServiceCheck {
    /// The least and the greatest count that was wanted since then.
    private var wanted: [ServiceID: ClosedRange<Int>] = [:]

    mutating func run(_ records: Records, isCalm: Bool) throws(Violation) {
        guard isCalm else { return wanted.removeAll() }
        for service in records.services where !service.spec.deleting {
            let id = service.metadata.id
            let count = service.spec.replicas
            let all = records.machines.filter { $0.spec.service?.id == id }
            let ready = all.count { $0.takesConnections && $0.spec.service?.departure == nil }
            if service.isComplete, ready == count, all.count == count { wanted[id] = count...count }
            guard let before = wanted[id] else { continue }
            let range = min(before.lowerBound, count)...max(before.upperBound, count)
            wanted[id] = range
            let stopsFirst = service.spec.current.machine.obstacleToOverlap != nil
            guard ready < range.lowerBound - (stopsFirst ? 1 : 0) || all.count > range.upperBound + (stopsFirst ? 0 : 1)
            else { continue }
            throw Violation(
                .boundsReplicas,
                "\(service.metadata.name) wants \(range) replicas, and has \(all.count), of which \(ready) are ready")
        }
    }
}

extension ReplicatedService {
    var isComplete: Bool { status.phase == .running && status.observedGeneration == metadata.generation }
}
