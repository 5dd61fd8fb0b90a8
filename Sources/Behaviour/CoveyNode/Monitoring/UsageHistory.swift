internal import CoveyGuestProtocol
package import CoveyModel
internal import CoveyNetwork
internal import CoveySystem
internal import CoveyVMM
internal import Glibc
internal import Logging
internal import Synchronization

/// An hour of samples of this host and its VMs, in memory.
package final class UsageHistory: Sendable {
    /// The time between samples.
    package static let interval = Duration.seconds(30)
    private static let capacity = 121

    private let agent: NodeAgent
    /// The host's are under nil.
    private let samples = Mutex<[MachineID?: [UsageSample]]>([:])

    /// A history that is empty before ``run()``.
    package init(of agent: NodeAgent) { self.agent = agent }

    /// Takes samples until it is cancelled.
    package func run() async throws {
        while true {
            do { try await record() } catch {
                try Task.checkCancellation()
                agent.node.logger.debug("cannot sample the usage", metadata: ["error": "\(error)"])
            }
            try await agent.node.clock.sleep(Self.interval)
        }
    }

    func record() async throws {
        let (host, machines) = (try await hostSample(), try await machineSamples(asksGuests: true))
        let known = Set(agent.allWorkers.map(\.vm.id))
        let oldest = host.at.advanced(by: .zero - Self.interval * Self.capacity)
        samples.withLock { samples in
            samples[nil, default: []].append(host)
            for (id, sample) in machines { samples[id, default: []].append(sample) }
            for (id, all) in samples {
                let kept = all.suffix(Self.capacity).drop { $0.at < oldest }
                samples[id] = kept.isEmpty || id.map(known.contains) == false ? nil : Array(kept)
            }
        }
    }

    /// The samples of a VM, or of the host (nil), the oldest first. The host's end with one of this moment.
    package func history(of machine: MachineID?) async throws -> [UsageSample] {
        let kept = samples.withLock { $0[machine] ?? [] }
        return machine == nil ? kept + [try await hostSample()] : kept
    }

    /// A sample of each running VM. One whose VMM does not respond is left out.
    package func machineSamples(asksGuests: Bool = false) async throws -> [MachineID: UsageSample] {
        let runs = agent.allWorkers.compactMap { worker in worker.vm.run.map { (id: worker.vm.id, run: $0) } }
        guard !runs.isEmpty else { return [:] }
        let (traffic, clock) = (try await agent.networks.figures(), agent.node.clock)
        return await withTaskGroup(of: (MachineID, UsageSample)?.self) { group in
            var found: [MachineID: UsageSample] = [:]
            for (index, (id, run)) in runs.enumerated() {
                if index >= 8, let (id, sample) = await group.next() ?? nil { found[id] = sample }
                group.addTask {
                    guard let vmm = run.vmm as? any MeasuredVMM,
                        let used = try? await withDeadline(
                            .seconds(2), "sampling a VM", operation: { try await vmm.figures() })
                    else { return nil }
                    var sample = UsageSample(at: clock.now())
                    sample.cpuNanoseconds = UInt64(clamping: used.cpuTime.wholeNanoseconds)
                    sample.memoryBytes = UInt64(clamping: used.residentMemory.bytes)
                    sample.diskReadBytes = used.disks.reduce(0) { $0 &+ $1.readBytes }
                    sample.diskWrittenBytes = used.disks.reduce(0) { $0 &+ $1.writtenBytes }
                    (sample.receivedBytes, sample.sentBytes) = (
                        traffic[id]?.receivedBytes ?? 0, traffic[id]?.sentBytes ?? 0
                    )
                    if asksGuests, !run.state.isPaused, !run.state.isSaving, let session = run.servingSession,
                        session.hello.abilities.contains(.sandboxes)
                    {
                        sample.guest = try? await withDeadline(.seconds(2), "sampling a guest") {
                            try await session.usage().sample
                        }
                    }
                    return (id, sample)
                }
            }
            for await case (let id, let sample)? in group { found[id] = sample }
            return found
        }
    }

    /// Source: proc(5).
    private func hostSample() async throws -> UsageSample {
        let (stat, memory) = try await agent.node.pool.run { (try readText("/proc/stat"), try HostMemory()) }
        var sample = UsageSample(at: agent.node.clock.now())
        // All of user, nice, system, idle, iowait, irq, softirq and steal but the two in which a CPU is free.
        let ticks = stat.prefix { $0 != "\n" }.split(separator: " ").compactMap { UInt64($0) }.prefix(8)
        let busy = ticks.enumerated().filter { $0.offset != 3 && $0.offset != 4 }.reduce(0) { $0 &+ $1.element }
        sample.cpuNanoseconds = busy &* (1_000_000_000 / UInt64(max(sysconf(Int32(_SC_CLK_TCK)), 1)))
        sample.memoryBytes = memory.map { UInt64(clamping: $0.total.bytes - $0.available.bytes) } ?? 0
        return sample
    }
}
