import CoveySystem
import Glibc

/// What `Images/probe.sh` printed under one runtime.
struct ProbeReport {
    private(set) var values: [String: String] = [:]

    init(_ outcome: Outcome) {
        for line in outcome.lines {
            let key = line.prefix { $0 != "=" }
            values[String(key)] = String(line.dropFirst(key.count + 1))
        }
    }

    /// The differences from another runtime's report that the manual does not list.
    func undocumentedDifferences(from other: ProbeReport) throws -> [String] {
        let page = try readText("\(Programs.checkout)/docs/DOCKER.md")
        let table = page.split(separator: "\n").drop { !$0.hasSuffix("| probe keys |") }.prefix { $0.hasPrefix("|") }
        let patterns = table.compactMap { $0.split(separator: "|").last }.flatMap { $0.split { " ,`".contains($0) } }
        return Set(values.keys).union(other.values.keys).sorted().filter { key in
            // The flags of a mount that only one side has are no further difference.
            if key.hasPrefix("flags:"), values[key] == nil || other.values[key] == nil { return false }
            return values[key] != other.values[key] && !patterns.contains { fnmatch(String($0), key, 0) == 0 }
        }.map { "\($0): \(values[$0] ?? "absent") here, \(other.values[$0] ?? "absent") there" }
    }
}
