/// Splits a log into lines, and puts its time before each.
package struct LogStamper: Sendable {
    private var midLine: Set<LogStream> = []
    private let format: @Sendable (Timestamp) -> String

    package init(format: @escaping @Sendable (Timestamp) -> String = { "\($0)" }) { self.format = format }

    /// The lines of a chunk. The first has no time if it continues a line.
    package mutating func stamp(_ chunk: LogChunk) -> [[UInt8]] {
        let prefix = chunk.time.map { Array("\(format($0)) ".utf8) } ?? []
        return chunk.lines.map { line in
            let isContinued = midLine.remove(chunk.stream) != nil
            if line.last != 10 { midLine.insert(chunk.stream) }
            return (isContinued ? [] : prefix) + line
        }
    }
}

extension LogChunk {
    /// Its bytes, split after each newline.
    package var lines: [[UInt8]] {
        let parts = bytes.split(separator: 10, omittingEmptySubsequences: false)
        return (parts.dropLast().map { Array($0) + [10] } + parts.suffix(1).map { Array($0) }).filter { !$0.isEmpty }
    }
}
