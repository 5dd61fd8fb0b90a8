internal import CoveySystem
internal import Glibc

/// The inputs of a fuzz test: its corpus, then mutations of it that ``TestSeed`` repeats.
///
/// `COVEY_FUZZ_SECONDS=N` replaces the fixed number of rounds by N seconds.
package struct Fuzzer: Sequence, IteratorProtocol {
    /// One input.
    package struct Input: CustomStringConvertible {
        /// The bytes to parse.
        package var bytes: [UInt8]
        /// The index in the corpus that it comes from.
        package var origin: Int
        /// Whether it is the corpus entry itself.
        package var isOriginal: Bool
        /// The seed and the round, for failure messages.
        package var description: String

        /// The bytes as UTF-8, repaired.
        package var text: String { String(decoding: bytes, as: UTF8.self) }

        /// The bytes with correct checksums in all tar headers, so that a parser reads on to the mutated fields.
        package var withTarChecksums: [UInt8] {
            var bytes = bytes
            for start in stride(from: 0, through: bytes.count - 512, by: 512) where bytes[start + 257] == 0x75 {
                for index in 148..<156 { bytes[start + index] = 32 }
                let sum = String(bytes[start..<(start + 512)].reduce(0) { $0 + Int($1) }, radix: 8)
                let digits = Array((String(repeating: "0", count: 6 - sum.count) + sum).utf8) + [0]
                bytes.replaceSubrange((start + 148)..<(start + 155), with: digits)
            }
            return bytes
        }
    }

    /// A time limit for suites with fuzz tests. It leaves time for twenty long tests to share one thread.
    package static let minutes = 10 + (seconds ?? 0) / 3

    private static let seconds = getenv("COVEY_FUZZ_SECONDS").flatMap { Int(String(cString: $0)) }
    private static let numbers = [
        "0", "-1", "255", "65536", "2147483648", "4294967296", "77777777777", "4611686018427387903",
        "9223372036854775807", "-9223372036854775808", "18446744073709551615", "1e999",
    ].map { Array($0.utf8) }
    private static let words: [[UInt8]] = [
        [0, 0, 0, 0], [0x80], [0x7F, 0xFF, 0xFF, 0xFF], [0xC0, 0x0C], Array("../".utf8), Array("\u{301}".utf8),
        [UInt8](repeating: 0xFF, count: 8), [UInt8](repeating: 0xFF, count: 9) + [1],
    ]

    private let corpus: [[UInt8]]
    private let rounds: Int
    private let end: ContinuousClock.Instant?
    private var random = SeededGenerator(seed: TestSeed.value)
    private var round = 0

    /// Yields `corpus` and then `rounds` mutations. Prints the seed first, because a crash reports nothing.
    package init(_ corpus: [[UInt8]], rounds: Int, test: String = #function) {
        precondition(!corpus.isEmpty, "a fuzz test needs a corpus")
        self.corpus = corpus
        self.rounds = rounds
        end = Fuzzer.seconds.map { .now + .seconds($0) }
        _ = try? writeAll(STDERR_FILENO, Array("\(test): COVEY_SEED=\(TestSeed.value)\n".utf8))
    }

    package mutating func next() -> Input? {
        let isOriginal = round < corpus.count
        let hasMore = end.map { ContinuousClock.now < $0 } ?? (round < corpus.count + rounds)
        guard isOriginal || hasMore else { return nil }
        defer { round += 1 }
        let origin = round % corpus.count
        var bytes = corpus[origin]
        if !isOriginal { for _ in 0...pick(below: 4) { mutate(&bytes) } }
        return Input(
            bytes: bytes, origin: origin, isOriginal: isOriginal,
            description: "COVEY_SEED=\(TestSeed.value), round \(round)")
    }

    private mutating func pick(below limit: Int) -> Int { Int(random.next() % UInt64(Swift.max(1, limit))) }

    private mutating func mutate(_ bytes: inout [UInt8]) {
        // Half of the mutations go near the start, where most formats have their headers.
        let isNearStart = pick(below: 2) == 0
        let at = pick(below: isNearStart ? Swift.min(bytes.count, 1200) : bytes.count)
        let span = at..<Swift.min(bytes.count, at + 1 + pick(below: 64))
        let word = Fuzzer.words[pick(below: Fuzzer.words.count)]
        let number = Fuzzer.numbers[pick(below: Fuzzer.numbers.count)]
        func overwrite(_ new: [UInt8]) { bytes.replaceSubrange(at..<Swift.min(bytes.count, at + new.count), with: new) }
        switch pick(below: 12) {
        case 0, 1, 2: overwrite([UInt8(truncatingIfNeeded: random.next())])
        case 3, 4: if !bytes.isEmpty { bytes[at] ^= 1 << UInt8(pick(below: 8)) }
        case 5: bytes.removeSubrange(span)
        case 6: bytes.insert(contentsOf: Array(bytes[span]), at: at)
        case 7: overwrite(word)
        case 8: bytes.insert(contentsOf: word, at: at)
        case 9: overwrite(number)
        case 10:
            // Replaces the next decimal number.
            let digits = UInt8(ascii: "0")...UInt8(ascii: "9")
            let first = bytes[at...].firstIndex { digits.contains($0) } ?? at
            let last = bytes[first...].firstIndex { !digits.contains($0) } ?? bytes.count
            bytes.replaceSubrange(first..<last, with: number)
        case _: bytes.removeLast(bytes.count - at)
        }
    }
}
