import CoveyModel
import CoveySystem
import Testing

/// Watches this host's processes, and fails the test if a VM ever has two VMMs.
enum RunLedger {
    /// The pids of a VM's VMMs, on any node.
    static func vmms(of id: MachineID) throws -> [Int32] {
        try HostProcess.all().filter { $0.groups.contains("/vm-\(id)-") && $0.program.hasPrefix("qemu") }.map(\.pid)
    }

    static func watch(_ id: MachineID, during body: () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                while true {
                    // A scan takes time, so only what two scans both saw ran at once.
                    let first = try vmms(of: id)
                    if first.count > 1, Set(try vmms(of: id)).intersection(first).count > 1 {
                        Issue.record("vm \(id) runs twice: \(first)")
                        return
                    }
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
