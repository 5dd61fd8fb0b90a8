internal import CoveySystem
internal import Glibc

/// The bytes of a file, or of standard input for `-`. It blocks. Errors: `EFBIG` beyond `limit`.
func readInput(_ path: String, limit: Int) throws(SystemError) -> [UInt8] {
    guard path == "-" else { return try readFile(path, limit: limit) }
    // `/dev/stdin` cannot be opened if it is a socket, as under ssh or Node.js, or another user's pipe.
    var bytes: [UInt8] = []
    while true {
        guard let part = try readSome(STDIN_FILENO) else {
            var input = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
            try check("poll", "standard input") { poll(&input, 1, -1) }
            continue
        }
        if part.isEmpty { return bytes }
        bytes += part
        if bytes.count > limit { throw SystemError("read", "standard input", errno: EFBIG) }
    }
}
