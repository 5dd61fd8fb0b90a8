internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import FoundationEssentials
internal import Glibc
internal import Logging

/// What attempts leave on this node, in `TASK/ATTEMPT/`: the journal `log`, `result.json`, and one `N.tar` for each
/// collected path.
package struct TaskOutputs: Sendable {
    /// The most that those of one tenant take together. Those of its oldest tasks go first.
    static let limit = ByteCount.gibibytes(16)

    let node: NodeContext
    let tasks: Tasks
    let channels: ExecChannels

    func directory(_ task: TaskID, _ attempt: Int) -> String { "\(node.layout.tasks)/\(task)/\(attempt)" }

    /// Creates an attempt's directory and marks its VM's; idempotent.
    func begin(_ assignment: TaskAssignment, in machine: MachineID) async throws {
        let (marker, directory) = (node.layout.taskMarker(machine), directory(assignment.task, assignment.attempt))
        try await node.pool.run {
            guard !fileExists(marker) else { return }
            for path in [directory, parentFolder(marker)] { try makeFolder(path) }
            let file = try openFile(marker, [.writeOnly, .create])
            try writeAll(file.raw, Array("\(assignment.task)/\(assignment.attempt)".utf8))
        }
    }

    /// Keeps a result until the VM's removal stores it in the task.
    func save(_ result: AttemptResult, of assignment: TaskAssignment) async throws {
        let (path, bytes) = (resultFile(assignment), Array(try JSONEncoder().encode(result)))
        try await node.pool.run { try writeFileAtomically(path, bytes) }
    }

    /// Nil if the command has had none.
    func result(of assignment: TaskAssignment) async throws -> AttemptResult? {
        let path = resultFile(assignment)
        let bytes = try await node.pool.run { fileExists(path) ? try readFile(path) : nil }
        return bytes.flatMap { try? JSONDecoder().decode(AttemptResult.self, from: Data($0)) }
    }

    private func resultFile(_ assignment: TaskAssignment) -> String {
        "\(directory(assignment.task, assignment.attempt))/result.json"
    }

    /// Moves the command's log out of a VM's directory, and flushes it; idempotent.
    func keepLog(of machine: MachineID, _ task: TaskID, _ attempt: Int) async throws {
        let (directory, log) = (directory(task, attempt), "\(directory(task, attempt))/log")
        guard try await node.pool.run({ fileExists(directory) && !fileExists(log) }) else { return }
        try await channels.move(machine, TaskAssignment.exec, to: log)
        try await node.pool.run {
            guard fileExists(log) else { return }
            try Journal.sync(log)
            for path in [directory, parentFolder(directory), node.layout.tasks] { try syncFolder(path) }
        }
    }

    /// Removes the VMs whose attempts were given up while this node was lost. Their logs stay.
    func removeAbandoned(_ services: NodeServices) async throws {
        let marked = try await node.pool.run { [layout = node.layout] in
            try listFolder(layout.machines).compactMap { MachineID($0) }.filter { fileExists(layout.taskMarker($0)) }
        }
        for id in marked where try await ifFound({ try await services.machines.get(id) }) == nil {
            let processes = try await services.host.supervisor.processes()
            guard !processes.contains(where: { $0.name.hasPrefix("vm-\(id)-") && $0.end == nil }) else { continue }
            let parts = try await node.pool.run { try readText(node.layout.taskMarker(id)) }.split(separator: "/")
            if parts.count == 2, let task = TaskID(String(parts[0])), let attempt = Int(parts[1]) {
                try await keepLog(of: id, task, attempt)
            }
            try await node.gate.discard(.machine(id, nil), because: .temporary)
        }
    }

    /// Removes what deleted tasks have left, and the oldest outputs above ``limit``, until it is cancelled.
    func run() async throws {
        while true {
            try await collect()
            try await node.clock.sleep(.seconds(300))
        }
    }

    /// One round of ``run()``. A failure is only logged.
    func collect() async throws {
        do { try await sweep() } catch {
            try Task.checkCancellation()
            node.logger.warning("cannot remove the output of old tasks", metadata: ["error": "\(error)"])
        }
    }

    /// Keeps the outputs of tasks that a restored store does not know, until ``limit`` needs their space.
    func retainUnknown() async throws {
        let ids = try await node.pool.run { [layout = node.layout] in
            try listFolder(layout.tasks).compactMap { TaskID($0) }
        }
        for marker in try await tasks.missing(among: ids).map(retentionMarker) {
            // A full disk must not keep the node agent from starting.
            do { try await node.pool.run { _ = try openFile(marker, [.writeOnly, .create]) } } catch {
                try Task.checkCancellation()
                node.logger.warning("cannot keep the output of an unknown task", metadata: ["error": "\(error)"])
            }
        }
    }

    private func retentionMarker(_ task: TaskID) -> String { "\(node.layout.tasks)/\(task)/retained" }

    func sweep(limit: ByteCount = limit) async throws {
        let root = node.layout.tasks
        let ids = try await node.pool.run { try listFolder(root).compactMap { TaskID($0) } }
        let tenants: [TaskID: String] = try await tasks.tenants(of: ids)
        try await node.pool.run {
            let missing = Set(ids.filter { tenants[$0] == nil && !fileExists(retentionMarker($0)) })
            // The retained outputs of unknown tasks count as one more tenant's.
            var used: [String?: Int64] = [:]
            for id in ids.sorted(by: >) {
                if !missing.contains(id) { used[tenants[id], default: 0] += Self.size(of: "\(root)/\(id)") }
                guard missing.contains(id) || used[tenants[id], default: 0] > limit.bytes else { continue }
                for attempt in try listFolder("\(root)/\(id)")
                where missing.contains(id) || fileExists("\(root)/\(id)/\(attempt)/log") {
                    try removeTree("\(root)/\(id)/\(attempt)")
                }
                if missing.contains(id) { try removeTree("\(root)/\(id)") }
            }
        }
    }

    /// What vanishes while it is read counts as nothing.
    private static func size(of path: String) -> Int64 {
        guard let facts = try? FileFacts(path) else { return 0 }
        let names = facts.kind == .folder ? (try? listFolder(path)) ?? [] : []
        return names.reduce(facts.allocated) { $0 + size(of: "\(path)/\($1)") }
    }
}
