internal import CCovey
internal import CoveySystem
package import CoveyValues
internal import FoundationEssentials
internal import Glibc

/// A text file that a user has written. Foundation decodes it: UTF-8, or UTF-16 with a byte order mark.
///
/// The initialisers block. Errors: ``ErrorCode/notFound``, ``ErrorCode/denied``, and ``ErrorCode/invalid`` with the
/// line or the limit. No error quotes the file, which may hold secrets.
package struct TextFile: Sendable {
    /// The text without its byte order mark, and with the line endings that it was saved with.
    package let verbatim: String

    /// The text with LF for every line ending.
    package var text: String {
        verbatim.split(omittingEmptySubsequences: false) { $0 == "\r\n" || $0 == "\r" }.joined(separator: "\n")
    }

    /// Reads a file or a pipe.
    package init(_ path: String, limit: ByteCount = .mebibytes(1)) throws(CoveyError) {
        let bytes: [UInt8]
        do throws(SystemError) { bytes = try readFile(path, limit: Int(limit.bytes)) } catch {
            throw Self.unreadable(path, limit: limit, error)
        }
        try self.init(bytes: bytes, path: path)
    }

    /// Reads a file, or standard input for `-`.
    package init(input path: String, limit: ByteCount = .mebibytes(1)) throws(CoveyError) {
        let name: String = path == "-" ? "standard input" : path
        let bytes: [UInt8]
        do throws(SystemError) { bytes = try Self.readInput(path, limit: Int(limit.bytes)) } catch {
            throw Self.unreadable(name, limit: limit, error)
        }
        try self.init(bytes: bytes, path: name)
    }

    /// Decodes a file that has been read.
    package init(bytes: [UInt8], path: String) throws(CoveyError) {
        let decoded: String?
        do throws(SystemError) { decoded = try Self.decode(bytes) } catch { throw error.coveyError }
        guard let decoded, !decoded.utf8.contains(0) else {
            let lines: [ArraySlice<UInt8>] = bytes.split(
                separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
            let index: Int = lines.firstIndex { $0.contains(0) || String(validating: $0, as: UTF8.self) == nil } ?? 0
            throw CoveyError(
                .invalid, "\(path):\(index + 1): the line is not UTF-8 text", remedy: "save the file as UTF-8")
        }
        verbatim = decoded
    }

    /// Foundation honours a byte order mark only when it opens a file itself, and it opens no pipe. So it gets a copy
    /// in memory.
    private static func decode(_ bytes: [UInt8]) throws(SystemError) -> String? {
        if bytes.isEmpty { return "" }
        let raw: Int32 = try check("memfd_create", "text") { covey_guest_memory("text", Int64(bytes.count)) }
        let memory: FileDescriptor = FileDescriptor(owning: raw)
        try writeAll(raw, bytes)
        var encoding: String.Encoding = .utf8
        let decoded: String? = try? String(contentsOfFile: "/proc/self/fd/\(raw)", usedEncoding: &encoding)
        try memory.close()
        return decoded
    }

    private static func readInput(_ path: String, limit: Int) throws(SystemError) -> [UInt8] {
        guard path == "-" else { return try readFile(path, limit: limit) }
        // `/dev/stdin` cannot be opened if it is a socket, as under ssh or Node.js, or another user's pipe.
        var bytes: [UInt8] = []
        while true {
            guard let part = try readSome(STDIN_FILENO) else {
                var input: pollfd = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
                try check("poll", "standard input") { poll(&input, 1, -1) }
                continue
            }
            if part.isEmpty { return bytes }
            bytes += part
            if bytes.count > limit { throw SystemError("read", "standard input", errno: EFBIG) }
        }
    }

    private static func unreadable(_ path: String, limit: ByteCount, _ error: SystemError) -> CoveyError {
        switch error.errno {
        case ENOENT, ENOTDIR: CoveyError(.notFound, "file \(path) does not exist", remedy: "check the path")
        case EISDIR: CoveyError(.invalid, "\(path) is a directory", remedy: "pass the path of a file")
        case EFBIG:
            CoveyError(
                .invalid, "\(path) is larger than the limit of \(limit.rounded)",
                remedy: "check that it is the right file, or shorten it")
        default: error.coveyError
        }
    }
}
