package import CoveyModel

/// Counts the output that a reader of a journal did not get.
package struct OutputGaps: Sendable {
    private var nextOutput: Int64?
    private var nextError: Int64?
    private var gaps: Int64 = 0
    private var dropped: Int64 = 0

    /// - Parameters:
    ///   - output: The first byte of standard output that the reader wants; nil is the oldest that is kept.
    ///   - error: The same for standard error.
    package init(output: Int64? = nil, error: Int64? = nil) { (nextOutput, nextError) = (output, error) }

    /// Bytes that the guest dropped, or that the journal discarded before they were read.
    package var missing: Int64 { max(gaps, dropped) }

    /// Bytes that the journal discarded before they were read.
    package var skipped: Int64 { missing - dropped }

    /// Takes the next entry that was read.
    package mutating func note(_ entry: JournalEntry) {
        func advance(_ next: inout Int64?, over count: Int) -> Int64 {
            let expected = next ?? entry.offset
            next = max(expected, entry.offset + Int64(count))
            return max(0, entry.offset - expected)
        }
        switch entry.content {
        case .output(let bytes): gaps += advance(&nextOutput, over: bytes.count)
        case .error(let bytes): gaps += advance(&nextError, over: bytes.count)
        case .lost(let count): dropped += count
        case .exit: break
        }
    }

    /// Errors: ``ErrorCode/corrupt`` if any output is missing, instead of the command's exit code.
    package func checkComplete(exitCode: Int32) throws(CoveyError) {
        guard missing > 0 else { return }
        throw CoveyError(
            .corrupt, "\(missing) bytes of output were lost; the command itself exited with code \(exitCode)",
            remedy: "the daemon or this client was away for too long; write important output to a file in the VM")
    }

    /// Errors: ``ErrorCode/corrupt`` if the log was rotated under its reader.
    package func checkNoneSkipped() throws(CoveyError) {
        guard skipped > 0 else { return }
        throw CoveyError(
            .corrupt, "\(skipped) bytes of the log were rotated out before they were read",
            remedy: "read faster, for example into a file; a log keeps the newest 12 to 16 MiB")
    }
}
