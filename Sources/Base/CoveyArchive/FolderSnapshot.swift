internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Packs a directory that is being written to, in passes. Each pass appends what has changed to one file, and says which
/// parts of that file are the archive now. A pass during which nobody writes gives the directory at one instant.
package final class FolderSnapshot {
    /// What changes with a file's content or attributes.
    private struct Stamp: Equatable {
        let inode: UInt64
        let size: Int
        let seconds: Int
        let nanoseconds: Int

        init(_ facts: stat) {
            inode = UInt64(facts.st_ino)
            size = facts.st_size
            seconds = facts.st_ctim.tv_sec
            nanoseconds = facts.st_ctim.tv_nsec
        }
    }

    private struct Record {
        /// Nil if it may have changed without its stamp.
        var stamp: Stamp?
        var range: Range<Int64>
    }

    /// A write sets a file's time before it has finished, and some file systems count whole seconds.
    private static let settlingSeconds: Int = 2
    /// What an entry takes in the archive beside its data.
    private static let overhead: Int64 = 1536
    private static let mostAttempts: Int = 3

    private let source: String
    private let output: Int32
    private let skipped: Set<[UInt8]>
    private var records: [[UInt8]: Record] = [:]
    private var parts: [Range<Int64>] = []
    /// Where this pass began to write, and up to where `parts` has what it has written since.
    private var base: Int64 = 0
    private var cursor: Int64 = 0
    private var isDisturbed: Bool = false
    /// Nil unless it only measures.
    private var measured: Int64?

    /// - Parameters:
    ///   - path: A directory or a file.
    ///   - skipping: What is left out of it, each beginning with a slash. A directory among them stays, but empty.
    ///   - output: An empty file, which stays the caller's.
    package init(of path: String, isFile: Bool, skipping: [String], to output: Int32) {
        source = isFile ? path : "\(path)/."
        self.output = output
        skipped = Set(skipping.map { Array(".\($0)".utf8) })
    }

    /// About how large the archive will be.
    ///
    /// - Parameter null: An open `/dev/null`.
    package func measure(to null: Int32) throws -> Int64 {
        measured = 0
        defer { measured = nil }
        return try pack(to: null) + (measured ?? 0)
    }

    /// Returns the archive, as the parts of the file in their order.
    ///
    /// - Parameter isFinal: Whether it is repeated if an entry changes while it is read.
    package func pass(isFinal: Bool) throws -> [Range<Int64>] {
        for _ in 0..<(isFinal ? Self.mostAttempts : 1) {
            parts = []
            cursor = base
            isDisturbed = false
            let written: Int64 = try pack(to: output)
            keep(upTo: written)
            base += written
            if !isDisturbed { return parts }
        }
        guard isFinal else { return parts }
        throw CoveyError(.conflict, "something keeps changing it while its VMs are paused")
    }

    private func pack(to descriptor: Int32) throws -> Int64 {
        let packer: Packer = Packer(Packer.Options(isExact: true), to: descriptor)
        packer.snapshot = self
        try packer.pack(source)
        return packer.position
    }

    // The packer calls the rest, with positions in what it has written.

    func skips(_ name: [UInt8]) -> Bool { !skipped.isEmpty && skipped.contains(name) }

    /// Whether an earlier pass has a file as it is now.
    func reuses(_ name: [UInt8], _ facts: stat, at position: Int64) -> Bool {
        if let size = measured {
            measured = size + min(Int64(facts.st_size), Int64(facts.st_blocks) * 512) + Self.overhead
            return true
        }
        guard let record = records[name] else { return false }
        guard record.stamp == Stamp(facts) else {
            // A refusal only costs space.
            _ = covey_punch_hole(output, record.range.lowerBound, Int64(record.range.count))
            records[name] = nil
            return false
        }
        keep(upTo: position)
        append(record.range)
        return true
    }

    /// Returns false if the file has changed while it was read.
    ///
    /// - Parameter readAt: When the packer began to read it, in seconds since 1970.
    func noteFile(_ name: [UInt8], _ facts: stat, _ after: stat, in range: Range<Int64>, readAt: Int) -> Bool {
        guard Stamp(facts) == Stamp(after) else { return false }
        let isSettled: Bool = facts.st_ctim.tv_sec + Self.settlingSeconds < readAt
        records[name] = Record(
            stamp: isSettled ? Stamp(facts) : nil, range: (base + range.lowerBound)..<(base + range.upperBound))
        return true
    }

    /// An entry has gone or changed while it was read.
    func discard(_ range: Range<Int64>) {
        isDisturbed = true
        guard measured == nil else { return }
        keep(upTo: range.lowerBound)
        cursor = base + range.upperBound
        if !range.isEmpty { _ = covey_punch_hole(output, base + range.lowerBound, Int64(range.count)) }
    }

    private func keep(upTo position: Int64) {
        append(cursor..<(base + position))
        cursor = base + position
    }

    private func append(_ range: Range<Int64>) {
        guard !range.isEmpty else { return }
        guard let last = parts.last, last.upperBound == range.lowerBound else { return parts.append(range) }
        parts[parts.count - 1] = last.lowerBound..<range.upperBound
    }
}
