import CoveyModel
import CoveySystem
import Testing

/// Watches this host's processes, and fails the test if a VM ever runs twice.
///
/// Only a migration may have two VMMs, and then the vCPUs of one must stand still.
enum RunLedger {
    /// The pids of a VM's VMMs, on any node.
    static func vmms(of id: MachineID) throws -> [Int32] { try processes(of: id).map(\.pid) }

    private static func processes(of id: MachineID?) throws -> [HostProcess] {
        try HostProcess.all().filter { $0.machine != nil && $0.machine == id ?? $0.machine }
    }

    /// Changes whenever one of a VMM's vCPU threads has been scheduled.
    private static func activity(_ pid: Int32) -> [String] {
        ((try? listFolder("/proc/\(pid)/task")) ?? []).map { "/proc/\(pid)/task/\($0)" }
            .filter { (try? readText("\($0)/comm"))?.hasPrefix("CPU ") == true }
            .compactMap { try? readText("\($0)/schedstat") }
    }

    /// - Parameter id: Nil watches every VM.
    static func watch(_ id: MachineID?, during body: () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                var (last, overlaps) = ([Int32: [String]](), [Set<Int32>: Int]())
                while true {
                    let found = try processes(of: id)
                    let now = Dictionary(uniqueKeysWithValues: found.map { ($0.pid, activity($0.pid)) })
                    for vmms in Dictionary(grouping: found, by: \.machine).values {
                        // A scan takes time, so only what two scans both saw existed at once.
                        let lasting = vmms.map(\.pid).filter { last[$0] != nil }
                        let active = Set(lasting.filter { last[$0] != now[$0] })
                        if active.count > 1 { overlaps[active, default: 0] += 1 }
                        let booted = lasting.count > 1 && !vmms.contains { $0.arguments.contains("-incoming") }
                        // QEMU wakes the vCPU threads of the waiting VMM a few times to set their registers.
                        if booted || overlaps[active, default: 0] > 5 {
                            Issue.record("a VM runs twice: \(vmms.map(\.groups))")
                            return
                        }
                    }
                    last = now
                    try await Task.sleep(for: .milliseconds(200))
                }
            }
            defer { group.cancelAll() }
            try await body()
        }
    }
}

extension HostProcess {
    /// The VM whose run this QEMU is. Generation 0 is a copy guest or the builder of a boot template.
    var machine: MachineID? {
        guard program.hasPrefix("qemu"),
            let name = groups.split(whereSeparator: "/\n".contains).first(where: { $0.hasPrefix("vm-") }),
            name.dropFirst(40).prefix(while: \.isNumber) != "0"
        else { return nil }
        return MachineID(String(name.dropFirst(3).prefix(36)))
    }
}

extension LocalCluster.Host {
    /// Drops, or stops dropping, all of the host's traffic to and from etcd.
    func cutEtcd(_ isCut: Bool) async throws {
        let rules = "type filter hook input priority 0; tcp dport 7445-7446 drop; tcp sport 7445-7446 drop;"
        let script = isCut ? "echo 'table ip cut { chain cut { \(rules) }; }' | nft -f -" : "nft delete table ip cut"
        try #require(try await shell(script).code == 0)
    }

    /// Waits until a VM is ready in a later run than the given one.
    @discardableResult
    func awaitRun(after last: VirtualMachine) async throws -> VirtualMachine {
        let name = last.metadata.name
        try await eventually("vm \(name) runs again", within: .seconds(240)) {
            let outcome = try await run("vm", "inspect", name, "-o", "json")
            guard outcome.code == 0 else { return false }
            let view = try MachineView(outcome)
            return view.isReady && view.status.runGeneration > last.status.runGeneration
        }
        return try await machine(name)
    }

    /// Waits until a VM's replica holds all that has been written so far.
    @discardableResult
    func awaitReplica(of vm: String) async throws -> ReplicaStatus {
        let now = Timestamp(milliseconds: Int64(try await runProgram("date", ["+%s%3N"]).lines.joined()) ?? 0)
        try await eventually("vm \(vm) has a current replica", within: .seconds(240)) {
            try await machine(vm).status.replica.map { $0.takenAt > now } ?? false
        }
        return try #require(try await machine(vm).status.replica)
    }
}
