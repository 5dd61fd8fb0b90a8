/// A version of QEMU, such as 7.2.22. Text without numbers is older than every release.
struct QEMUVersion: Comparable, CustomStringConvertible, Sendable {
    private let parts: [Int]

    init(_ text: String) {
        parts = text.split(separator: ".").map { Int($0) ?? 0 }
    }

    var description: String { parts.map(String.init).joined(separator: ".") }

    static func < (left: Self, right: Self) -> Bool { left.parts.lexicographicallyPrecedes(right.parts) }
}
