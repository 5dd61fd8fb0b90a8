import CoveyModel
import CoveySystem
import Glibc

/// A network namespace with only loopback, held by a sleeping process so that it outlasts restarts of a daemon.
struct HostNamespace: Sendable {
    /// After this many seconds the processes of an abandoned host exit.
    static let lifetime = "7200"

    /// The words before a command that is to run in a new namespace, which has none of the host's settings.
    static let create = ["/usr/bin/unshare", "--net", "\(Programs.checkout)/scripts/reset-network"]

    private let holder: ProcessFacts

    /// The words before a command that is to run in it.
    var enter: [String] { ["/usr/bin/nsenter", "--net=/proc/\(holder.pid)/ns/net", "--"] }

    private var exists: Bool {
        guard let current = ProcessFacts(pid: holder.pid) else { return false }
        return current.startTime == holder.startTime && !current.isZombie
    }

    /// The namespace that a host's directory records, or a new one.
    static func of(_ directory: String) async throws -> HostNamespace {
        let record = "\(directory)/namespace"
        if let recorded = read(record) { return recorded }
        let script = "ip link set lo up; cat /proc/$$/stat >\(record); exec sleep \(lifetime)"
        _ = try Child(create + ["/bin/sh", "-ec", script], log: "\(record).log")
        try await eventually("the namespace of \(directory) exists") { read(record) != nil }
        guard let created = read(record) else { throw CoveyError(.failure, "the namespace of \(directory) is gone") }
        return created
    }

    private static func read(_ record: String) -> HostNamespace? {
        guard let text = try? readText(record), let holder = ProcessFacts(stat: text) else { return nil }
        let namespace = HostNamespace(holder: holder)
        return namespace.exists ? namespace : nil
    }

    func end() {
        if exists { _ = kill(holder.pid, SIGKILL) }
    }
}
