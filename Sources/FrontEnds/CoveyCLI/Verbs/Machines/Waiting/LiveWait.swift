internal import CoveyClient
internal import CoveyModel

/// Waits until a node has done what it does at once to a machine that runs.
struct LiveWait: Sendable {
    let quiet: Bool
    /// What a node does takes a moment, and a guest may take its time to let go of a disk.
    private static let limit = Duration.seconds(60)

    /// Says on standard error what waits for the next start though it was to come about at once.
    /// Errors: ``ErrorCode/conflict`` for a volume that was to leave and stays; ``ErrorCode/deadline``.
    func wait(_ client: CoveyClient, _ machine: VirtualMachine, _ changes: [FieldChange]) async throws {
        let live = changes.filter { $0.applies == .now && $0.isNodes }
        guard machine.status.phase == .running, !live.isEmpty else { return }
        let volumes = Set(live.filter { $0.to == nil && $0.field.hasPrefix("volumes.") }.map { $0.field.dropFirst(8) })
        let seen = try await settled(client, machine, volumes)
        let name = machine.metadata.name
        for mount in seen?.spec.volumes ?? [] where volumes.contains(mount.volume[...]) && !mount.leaving {
            let why = seen?.status.conditions.first { $0.type == .volumeKept }?.message
            throw CoveyError(
                .conflict, "vm \(name): \(why ?? "volume \(mount.volume) is in use")",
                remedy: "stop the processes that use it, or stop the VM: covey vm stop \(name)",
                resource: ResourceReference("vm", name))
        }
        guard !quiet else { return }
        let late = Set(live.map(\.field)).intersection(seen?.awaitingRestart ?? [])
        let said = seen?.status.conditions.first { $0.type == .restartNeeded }?.message
        if let said, !late.isEmpty { Standard.error("covey: vm \(name): \(said)\n") }
    }

    /// The machine once its node has looked at the change, and none of the volumes is leaving any more; nil if it is gone.
    private func settled(
        _ client: CoveyClient, _ machine: VirtualMachine, _ volumes: Set<Substring>
    ) async throws -> VirtualMachine? {
        let generation = machine.metadata.generation
        do {
            return try await client.machines.wait(machine.metadata.id, within: LiveWait.limit) { now in
                let isLeaving = now.spec.volumes.contains { $0.leaving && volumes.contains($0.volume[...]) }
                return (now.status.observedGeneration >= generation && !isLeaving) || now.status.phase != .running
            }
        } catch let error as CoveyError where error.code == .deadline {
            let name = machine.metadata.name
            throw CoveyError(
                .deadline, "vm \(name): the change is stored, but its node has not applied it yet",
                remedy: "that continues by itself; check it with covey vm inspect \(name)", retryable: false)
        }
    }
}
