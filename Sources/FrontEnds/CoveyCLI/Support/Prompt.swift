internal import CoveySystem
internal import Glibc

/// Questions to the user.
enum Prompt {
    /// Asks on the terminal; nil where there is none.
    static func ask(_ prompt: String, hidden: Bool) throws -> String? {
        guard isatty(STDIN_FILENO) == 1 else { return nil }
        Standard.error(prompt)
        var settings = termios()
        try check("tcgetattr") { tcgetattr(STDIN_FILENO, &settings) }
        let before = settings
        if hidden {
            settings.c_lflag &= ~tcflag_t(ECHO)
            try check("tcsetattr") { tcsetattr(STDIN_FILENO, TCSAFLUSH, &settings) }
        }
        defer {
            var old = before
            if hidden {
                _ = tcsetattr(STDIN_FILENO, TCSAFLUSH, &old)
                Standard.error("\n")
            }
        }
        return readLine()
    }
}
