package import CoveyModel

/// What the agent's file server is asked to do.
///
/// It is the first ``FileFrame`` of the input. For a write, frames of content follow, and an empty one completes the file.
/// The output is the content for a read, and otherwise frames of ``GuestFileReply``.
package struct GuestFileRequest: Hashable, Sendable {
    package enum Operation: UInt8, Sendable {
        case stat = 1, list, read, write, makeDirectory, move, remove, watch, createWatcher, readWatcher, deleteWatcher
    }

    /// Limits of a listing, and of the events that a watcher holds.
    package static let (deepest, mostItems, mostBytes) = (64, 20000, 3 << 20)

    package var operation: Operation
    package var path: String
    /// Empty for the user of the VM's processes.
    package var user: String
    /// The destination of a move, or the id of a watcher.
    package var argument = ""
    /// Levels to list or watch.
    package var depth: UInt32 = 1
    package var allowsRemote = false
    package var attributes: [String: String] = [:]

    package init(_ operation: Operation, _ path: String, user: String = "") {
        (self.operation, self.path, self.user) = (operation, path, user)
    }

    package init(_ fields: FieldReader) throws(FrameFault) {
        self.init(try fields.value(1, Operation.self), fields.text(2) ?? "", user: fields.text(3) ?? "")
        (argument, depth) = (fields.text(4) ?? "", try fields.number(5, as: UInt32.self) ?? 1)
        (allowsRemote, attributes) = (try fields.flag(6), try fields.pairs(7))
    }

    package var frame: [UInt8] {
        var out = FieldWriter()
        out.put(1, UInt64(operation.rawValue))
        out.put(2, path)
        out.put(3, user)
        out.put(4, argument)
        out.put(5, UInt64(depth))
        out.put(6, flag: allowsRemote)
        out.put(7, attributes)
        return FileFrame.wrap(out.bytes)
    }
}

/// One item of the file server's output.
package enum GuestFileReply: Hashable, Sendable {
    case entry(FileEntry)
    case event(FileEvent)
    /// A watch has begun.
    case ready
    /// Entries or events beyond the limits are missing.
    case truncated

    package init(_ fields: FieldReader) throws(FrameFault) {
        var entry: FileEntry?
        if let inner = try fields.message(1) { entry = try FileEntry(inner) }
        if let change = fields.text(2).flatMap(FileEvent.Change.init) {
            self = .event(FileEvent(change, try fields.required(3), entry: entry))
        } else if let entry {
            self = .entry(entry)
        } else {
            self = try fields.flag(4) ? .truncated : .ready
        }
    }

    package var frame: [UInt8] {
        var out = FieldWriter()
        switch self {
        case .entry(let entry): out.put(1, entry.encode)
        case .event(let event):
            if let entry = event.entry { out.put(1, entry.encode) }
            out.put(2, event.change.rawValue)
            out.put(3, event.path)
        case .ready: break
        case .truncated: out.put(4, flag: true)
        }
        return FileFrame.wrap(out.bytes)
    }
}

/// Bytes after their count, which has 32 bits and is big-endian.
package enum FileFrame {
    package static func wrap(_ bytes: [UInt8]) -> [UInt8] {
        [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: bytes.count >> $0) } + bytes
    }

    package static func length(_ head: some Sequence<UInt8>) -> Int { head.prefix(4).reduce(0) { $0 << 8 | Int($1) } }

    /// Removes the complete replies from the start of a guest's output.
    package static func takeReplies(_ buffer: inout [UInt8]) throws(CoveyError) -> [GuestFileReply] {
        var (rest, replies) = (buffer[...], [GuestFileReply]())
        do throws(FrameFault) {
            while rest.count >= 4 {
                let count = length(rest)
                guard count <= 64 << 10 else { throw FrameFault("a reply is too long") }
                guard rest.count >= 4 + count else { break }
                replies.append(try GuestFileReply(FieldReader(rest.dropFirst(4).prefix(count))))
                rest = rest.dropFirst(4 + count)
            }
        } catch { throw CoveyError(.corrupt, "the guest violated the protocol: \(error)") }
        buffer = Array(rest)
        return replies
    }
}

extension FileEntry {
    fileprivate init(_ fields: FieldReader) throws(FrameFault) {
        self.init(path: try fields.required(1), kind: fields.text(2).flatMap(Kind.init) ?? .other)
        (size, mode) = (try fields.signed(3) ?? 0, try fields.number(4, as: UInt32.self) ?? 0)
        (owner, group) = (fields.plainText(5) ?? "", fields.plainText(6) ?? "")
        // The API's timestamps end with the year 9999.
        modifiedAt = Timestamp(milliseconds: min(max(try fields.signed(7) ?? 0, 0), 253_402_300_799_000))
        (linkTarget, attributes) = (fields.text(8), try fields.pairs(9))
    }

    fileprivate func encode(_ out: inout FieldWriter) {
        out.put(1, path)
        out.put(2, kind.rawValue)
        out.put(3, signed: size)
        out.put(4, UInt64(mode))
        out.put(5, owner)
        out.put(6, group)
        out.put(7, signed: modifiedAt.milliseconds)
        out.put(8, linkTarget)
        out.put(9, attributes)
    }
}
