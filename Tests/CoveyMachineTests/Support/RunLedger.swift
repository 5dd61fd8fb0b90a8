import CoveyModel
import CoveySystem
import Testing

/// Watches this host's processes, and fails the test if a VM ever runs twice.
///
/// Only a migration may have two VMMs, and then the vCPUs of one must stand still.
enum RunLedger {
    /// The pids of a VM's VMMs, on any node.
    static func vmms(of id: MachineID) throws -> [Int32] { try processes(of: id).map(\.pid) }

    private static func processes(of id: MachineID) throws -> [HostProcess] {
        try HostProcess.all().filter { $0.groups.contains("/vm-\(id)-") && $0.program.hasPrefix("qemu") }
    }

    /// Changes whenever one of a VMM's vCPU threads has been scheduled.
    private static func activity(_ pid: Int32) -> [String] {
        ((try? listFolder("/proc/\(pid)/task")) ?? []).map { "/proc/\(pid)/task/\($0)" }
            .filter { (try? readText("\($0)/comm"))?.hasPrefix("CPU ") == true }
            .compactMap { try? readText("\($0)/schedstat") }
    }

    static func watch(_ id: MachineID, during body: () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                var (last, overlaps) = ([Int32: [String]](), [Set<Int32>: Int]())
                while true {
                    let found = try processes(of: id)
                    let now = Dictionary(uniqueKeysWithValues: found.map { ($0.pid, activity($0.pid)) })
                    let active = Set(now.keys.filter { last[$0] != nil && last[$0] != now[$0] })
                    if active.count > 1 { overlaps[active, default: 0] += 1 }
                    // A scan takes time, so only what two scans both saw existed at once.
                    let booted =
                        found.filter { last[$0.pid] != nil }.count > 1
                        && !found.contains { $0.arguments.contains("-incoming") }
                    // QEMU wakes the vCPU threads of the waiting VMM a few times to set their registers.
                    if booted || overlaps[active, default: 0] > 5 {
                        Issue.record("vm \(id) runs twice: \(found)")
                        return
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

extension LocalCluster.Host {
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
