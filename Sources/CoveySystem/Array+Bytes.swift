// Loops over many bytes, for the modules that Package.swift compiles without generic specialization.
extension [UInt8] {
    /// A buffer of `count` zeros.
    package static func zeros(_ count: Int) -> [UInt8] { [UInt8](repeating: 0, count: count) }

    /// The lines that end in a line feed, without it.
    package var completeLines: [ArraySlice<UInt8>] {
        split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).dropLast()
    }
}
