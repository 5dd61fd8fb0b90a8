/// An amount of CPU time, such as half of a CPU.
package struct CPULimit: Hashable, Sendable {
    /// Below this, a guest does not boot in time.
    private static let least: Int64 = 100

    /// Thousandths of a CPU.
    package let millis: Int64

    package init(millis: Int64) { self.millis = millis }

    /// The virtual CPUs that it takes to use all of it.
    package var cpus: Int { Int(millis / 1000) + (isWhole ? 0 : 1) }
    package var isWhole: Bool { millis % 1000 == 0 }

    package func check() throws(CoveyError) {
        guard !(Self.least...1_024_000).contains(millis) else { return }
        throw CoveyError(.invalid, "a limit of \(self) CPUs is out of range", remedy: "use 0.1 to 1024")
    }
}

extension CPULimit: TextCoded {
    /// Reads a number of CPUs, such as `2` or `0.5`.
    package init?(_ text: String) {
        guard text.allSatisfy("+-.0123456789".contains), let count = Double(text), abs(count) < 1e12 else { return nil }
        millis = Int64((count * 1000).rounded())
    }

    package var description: String { isWhole ? "\(millis / 1000)" : "\(Double(millis) / 1000)" }
}
