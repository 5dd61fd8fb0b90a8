/// The series of one metric, in Prometheus's text format, version 0.0.4.
package struct MetricFamily: Sendable {
    /// What its values are.
    package enum Kind: String, Sendable { case counter, gauge, histogram }

    /// The most series of one metric. Further ones are left out.
    package static let seriesLimit = 5000

    private let name: String
    private let head: String
    private var lines: [String] = []

    /// A metric without series.
    package init(_ name: String, _ kind: Kind = .gauge, _ help: String) {
        (self.name, head) = (name, "# HELP \(name) \(help)\n# TYPE \(name) \(kind.rawValue)\n")
    }

    /// Adds a series.
    package mutating func add(_ value: some BinaryInteger, _ labels: KeyValuePairs<String, String> = [:]) {
        if lines.count < Self.seriesLimit { add("\(value)", labels.map { ($0, $1) }) }
    }

    /// Adds a series.
    package mutating func add(_ value: Double, _ labels: KeyValuePairs<String, String> = [:]) {
        if lines.count < Self.seriesLimit { add("\(value)", labels.map { ($0, $1) }) }
    }

    mutating func add(_ value: String, _ labels: [(String, String)], suffix: String = "") {
        let pairs = labels.map { "\($0)=\"\(Self.escaped($1))\"" }.joined(separator: ",")
        lines.append("\(name)\(suffix)\(pairs.isEmpty ? "" : "{\(pairs)}") \(value)\n")
    }

    /// Empty if it has no series.
    package var text: String { lines.isEmpty ? "" : head + lines.joined() }

    private static func escaped(_ value: String) -> String {
        value.unicodeScalars.reduce(into: "") { text, scalar in
            if scalar == "\\" || scalar == "\"" || scalar == "\n" { text += "\\" }
            text.unicodeScalars.append(scalar == "\n" ? "n" : scalar)
        }
    }
}
