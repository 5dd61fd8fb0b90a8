internal import CoveyModel

/// Findings for people: one line each, what to do below it, and how many of each kind at the end.
struct FindingsText {
    /// The text.
    let text: String

    init(_ findings: [Finding], inColour: Bool) {
        var text = ""
        for finding in findings {
            text += "\(Self.mark(finding.state, inColour))  \(TerminalText.lines(finding.message))\n"
            if finding.state != .pass, let remedy = finding.remedy {
                text += "         \(TerminalText.lines(remedy))\n"
            }
        }
        let failures = findings.count { $0.state == .failure }
        let warnings = findings.count { $0.state == .warning }
        let mendable = findings.contains { $0.state != .pass && $0.repair != nil }
        if failures + warnings == 0 {
            text += "\nno problems found\n"
        } else {
            text += "\n\(Self.count(failures, "failure")), \(Self.count(warnings, "warning"))"
            text += mendable ? "; covey doctor --fix can repair some\n" : "\n"
        }
        self.text = text
    }

    private static func count(_ number: Int, _ noun: String) -> String {
        "\(number == 0 ? "no" : String(number)) \(noun)\(number == 1 ? "" : "s")"
    }

    /// Eight characters: a state and what pads it.
    private static func mark(_ state: Finding.State, _ inColour: Bool) -> String {
        let (word, colour) =
            switch state {
            case .pass: ("ok     ", "32")
            case .warning: ("warning", "33")
            case .failure: ("FAILURE", "31")
            }
        return inColour ? "\u{1B}[\(colour)m\(word)\u{1B}[0m" : word
    }
}
