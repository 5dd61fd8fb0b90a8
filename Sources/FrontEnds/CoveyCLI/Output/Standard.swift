internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Standard output and error of this process.
enum Standard {
    /// Takes the text for a descriptor in its place, when a test runs a command in its own process.
    struct Redirection: Sendable { let write: @Sendable (Int32, String) -> Void }

    @TaskLocal static var redirection: Redirection?

    /// Writes data, with control characters escaped.
    static func output(_ text: String) { write(STDOUT_FILENO, TerminalText.lines(text)) }

    /// Writes data that has Covey's own colours or cursor movements. The caller escapes any foreign text in it.
    static func styledOutput(_ text: String) { write(STDOUT_FILENO, text) }

    /// Writes everything else, with control characters escaped. The text may start by erasing a progress line.
    static func error(_ text: String) {
        let erase = text.hasPrefix("\r\u{1B}[K") ? "\r\u{1B}[K" : ""
        write(STDERR_FILENO, erase + TerminalText.lines(String(text.dropFirst(erase.count))))
    }

    /// Whether a descriptor is a terminal.
    static func isTerminal(_ descriptor: Int32) -> Bool { isatty(descriptor) == 1 }

    private static func write(_ descriptor: Int32, _ text: String) {
        if let redirection { return redirection.write(descriptor, text) }
        do {
            try writeEverything(descriptor, Array(text.utf8))
        } catch {
            // Nobody reads any more: as the shell has it, the program ends as if by SIGPIPE.
            if error.isErrno(EPIPE) { exit(128 + SIGPIPE) }
            // Truncated data must not look like success. Output that the caller closed with >&- is not missed.
            guard descriptor == STDOUT_FILENO, [ENOSPC, EDQUOT, EFBIG, EIO].contains(error.errno) else { return }
            let failure = CoveyError(writingOutput: error)
            Standard.error(ErrorText.lines(failure))
            exit(failure.code.exitCode)
        }
    }
}

/// The process's environment.
enum ProcessEnvironment {
    /// A variable; nil where it is not set or empty.
    static subscript(_ name: String) -> String? {
        guard let value = getenv(name) else { return nil }
        let text = String(cString: value)
        return text.isEmpty ? nil : text
    }

    /// All variables.
    static var all: [String: String] {
        var all: [String: String] = [:]
        var position = environ
        while let entry = position.pointee {
            let text = String(cString: entry)
            if let sign = text.firstIndex(of: "=") {
                all[String(text[..<sign])] = String(text[text.index(after: sign)...])
            }
            position += 1
        }
        return all
    }
}
