internal import CCovey
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Decompresses a client's archive in the guest, so that the host parses none of it.
enum CompressedInput {
    private static let longestSignature = 10

    /// The busybox applet for data that starts with these bytes; nil if it is not compressed.
    static func applet(for head: [UInt8]) -> String? {
        if head.starts(with: [0x1F, 0x8B, 0x08]) { return "zcat" }
        if head.starts(with: [0xFD, 0x37, 0x7A, 0x58, 0x5A, 0]) { return "xzcat" }
        return head.starts(with: "BZh".utf8) && head.dropFirst(4).starts(with: "1AY&SY".utf8) ? "bzcat" : nil
    }

    /// Replaces standard input by its plain content.
    static func install() throws(SystemError) {
        var head: [UInt8] = []
        while head.count < longestSignature, let part = try readSome(STDIN_FILENO), !part.isEmpty { head += part }
        try filter { () throws(SystemError) in
            try writeAll(STDOUT_FILENO, head)
            while let part = try readSome(STDIN_FILENO), !part.isEmpty { try writeAll(STDOUT_FILENO, part) }
        }
        guard let applet = applet(for: head) else { return }
        try filter { () throws(SystemError) in
            throw replaceProcess(arguments: ["\(toolPrograms)/busybox", applet], environment: [])
        }
    }

    /// Puts a child process between standard input and this one. If it fails, the archive is truncated.
    private static func filter(_ body: () throws(SystemError) -> Void) throws(SystemError) {
        var pipe = try makePipe()
        let reader = pipe.takeFirst()
        let writer = pipe.takeSecond()
        if try check("fork", "", { covey_fork() }) == 0 {
            dup2(writer.raw, STDOUT_FILENO)
            dup2(open("/dev/null", O_WRONLY), STDERR_FILENO)
            _ = covey_close_inherited()
            attempt(body)
            _exit(0)
        }
        try check("dup2") { dup2(reader.raw, STDIN_FILENO) }
    }
}
