internal import CoveyModel
internal import CoveyPKI
internal import CoveyRepositories
internal import CoveyTelemetry

/// The metrics of this node and its VMs that are read at a scrape.
struct NodeMetrics {
    let context: ServiceContext

    /// Those that need no store.
    func daemon() async throws -> [MetricFamily] {
        var build = MetricFamily("covey_build_info", .gauge, "The daemon's version.")
        build.add(1, ["version": context.settings.version.version])
        var problems = MetricFamily("covey_daemon_problem", .gauge, "A false condition of the daemon or its store.")
        for type in Set(context.storeConditions().filter { $0.state == .no }.map(\.type.rawValue)).sorted() {
            problems.add(1, ["condition": type])
        }
        var cpu = MetricFamily("covey_host_cpu_seconds_total", .counter, "The time in which the host's CPUs were busy.")
        var memory = MetricFamily("covey_host_memory_used_bytes", .gauge, "The host's memory that is not available.")
        if let sample = try await context.gateway.history(on: context.settings.node, of: nil).last {
            cpu.add(Double(sample.cpuNanoseconds) / 1e9)
            memory.add(sample.memoryBytes)
        }
        return [build, problems, cpu, memory, certificates()]
    }

    private func certificates() -> MetricFamily {
        var family = MetricFamily("covey_certificate_expiry_timestamp_seconds", .gauge, "When a certificate expires.")
        let identity = context.cluster?.identity
        for (name, pem) in [
            ("node", identity?.certificate()), ("cluster-ca", identity?.ca),
            ("api-ca", context.access.last?.authority?.certificate),
        ] {
            guard let expiry = PeerCertificate.all(pem: pem ?? "").map(\.expiresAt).min() else { continue }
            family.add(expiry.milliseconds / 1000, ["certificate": name])
        }
        return family
    }

    /// The VMs of tasks are left out: each has a new name, and would start new series.
    func machines(_ all: [VirtualMachine]) async throws -> [MetricFamily] {
        let own = all.filter { $0.status.node == context.settings.node && $0.spec.task == nil }
        let (samples, now) = (try await context.gateway.samples(on: context.settings.node), context.repositories.now())
        func used(_ value: KeyPath<UsageSample, UInt64>, per unit: Double = 1) -> (VirtualMachine) -> Double? {
            { samples[$0.metadata.id].map { Double($0[keyPath: value]) / unit } }
        }
        func replicated(_ time: @escaping (VirtualMachine, Duration) -> Duration) -> (VirtualMachine) -> Double? {
            { machine in
                guard machine.status.phase == .running, let interval = machine.spec.replicationInterval else {
                    return nil
                }
                return time(machine, interval) / .seconds(1)
            }
        }
        let metrics: [(String, String, (VirtualMachine) -> Double?)] = [
            ("cpu_seconds_total", "The CPU time of the VM's hypervisor.", used(\.cpuNanoseconds, per: 1e9)),
            ("memory_bytes", "The resident memory of the VM's hypervisor.", used(\.memoryBytes)),
            ("disk_read_bytes_total", "Read from the VM's disks.", used(\.diskReadBytes)),
            ("disk_written_bytes_total", "Written to the VM's disks.", used(\.diskWrittenBytes)),
            ("network_received_bytes_total", "Received by the VM.", used(\.receivedBytes)),
            ("network_sent_bytes_total", "Sent by the VM.", used(\.sentBytes)),
            ("replica_interval_seconds", "How often a running VM is to be replicated.", replicated { $1 }),
            (
                "replica_age_seconds", "The age of a running VM's replica, or of the VM if it has none.",
                replicated { machine, _ in now.since(machine.status.replica?.takenAt ?? machine.metadata.createdAt) }
            ),
        ]
        return metrics.map { name, help, read in
            own.reduce(into: MetricFamily("covey_vm_\(name)", name.hasSuffix("_total") ? .counter : .gauge, help)) {
                if let value = read($1) { $0.add(value, ["tenant": $1.metadata.tenant, "vm": $1.metadata.name]) }
            }
        }
    }
}
