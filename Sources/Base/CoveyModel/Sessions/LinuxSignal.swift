/// Signal names and numbers of a Linux guest. Source: signal(7).
package enum LinuxSignal {
    private static let names = [
        "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2", "PIPE", "ALRM",
        "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG", "XCPU", "XFSZ", "VTALRM", "PROF",
        "WINCH", "IO", "PWR", "SYS",
    ]
    private static let realtime: ClosedRange<Int32> = 34...64

    /// The number of `15`, `TERM`, `SIGTERM` or `SIGRTMIN+3`, in any case; nil if there is no such signal.
    package static func number(_ text: String) -> Int32? {
        if let number = Int32(text) { return (1...realtime.upperBound).contains(number) ? number : nil }
        var name = text.uppercased()
        if name.hasPrefix("SIG") { name.removeFirst(3) }
        if let index = names.firstIndex(of: name) { return Int32(index + 1) }
        return realtime.first { number in
            let (above, below) = (number - realtime.lowerBound, realtime.upperBound - number)
            return name == (above == 0 ? "RTMIN" : "RTMIN+\(above)")
                || name == (below == 0 ? "RTMAX" : "RTMAX-\(below)")
        }
    }
}
