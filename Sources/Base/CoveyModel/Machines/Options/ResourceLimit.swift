/// A resource limit (rlimit) of a VM's processes.
package struct ResourceLimit: Hashable, Codable, Sendable, CustomStringConvertible {
    /// The value that means no limit.
    package static let unlimited: Int64 = -1
    /// In the order of their `RLIMIT_` numbers on Linux.
    private static let names = [
        "cpu", "fsize", "data", "stack", "core", "rss", "nproc", "nofile", "memlock", "as", "locks", "sigpending",
        "msgqueue", "nice", "rtprio", "rttime",
    ]

    /// The resource, as limits.conf(5) names it.
    package var name: String
    /// The soft limit, in the unit of setrlimit(2).
    package var soft: Int64
    /// The hard limit.
    package var hard: Int64

    /// Creates a limit without validating it.
    package init(name: String, soft: Int64, hard: Int64) {
        self.name = name
        self.soft = soft
        self.hard = hard
    }

    /// Parses `NAME=SOFT[:HARD]`. Errors: ``ErrorCode/invalid``.
    package init(text: String) throws(CoveyError) {
        let name = text.prefix { $0 != "=" }
        let parts = text.dropFirst(name.count + 1).split(omittingEmptySubsequences: false) { $0 == ":" }
        let values = parts.compactMap { $0 == "unlimited" ? ResourceLimit.unlimited : Int64($0) }
        guard values.count == parts.count, values.count <= 2, let soft = values.first, let hard = values.last else {
            throw CoveyError(
                .invalid, "ulimit \"\(text)\" is not valid",
                remedy: "write NAME=SOFT[:HARD], such as nofile=1024:4096; -1 is unlimited")
        }
        self.init(name: name.lowercased(), soft: soft, hard: hard)
        try check()
    }

    /// The kernel's number of the resource; nil for an unknown name.
    package var resource: Int32? { ResourceLimit.names.firstIndex(of: name).map { Int32($0) } }

    /// `NAME=SOFT:HARD`.
    package var description: String { "\(name)=\(soft):\(hard)" }

    /// Errors: ``ErrorCode/invalid`` for an unknown resource or impossible values.
    package func check() throws(CoveyError) {
        guard resource != nil else {
            throw CoveyError(
                .invalid, "unknown ulimit \"\(name)\"",
                remedy: "use one of \(ResourceLimit.names.sorted().joined(separator: ", "))")
        }
        guard min(soft, hard) >= ResourceLimit.unlimited, UInt64(bitPattern: soft) <= UInt64(bitPattern: hard) else {
            throw CoveyError(
                .invalid, "ulimit \(self) is out of range",
                remedy: "use a soft limit from 0 to the hard limit; -1 is unlimited")
        }
    }
}
