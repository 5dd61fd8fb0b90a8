internal import CoveyModel

/// What a machine's probe of health has come to. Nothing in it can be trusted.
package struct GuestHealth: Hashable, Sendable {
    /// Bytes of output that a guest says at most.
    package static let longestOutput = 512

    /// Whether it is well.
    package var isWell: Bool
    /// Why the last attempt failed; empty where it is well.
    package var reason: String
    /// The end of what the last attempt said, without control characters.
    package var output: String

    /// Makes one.
    package init(isWell: Bool, reason: String = "", output: String = "") {
        self.isWell = isWell
        self.reason = reason
        self.output = output
    }

    /// For people: the reason, and what was said.
    package var sentence: String {
        output.isEmpty ? reason : reason.isEmpty ? output : "\(reason): \(output)"
    }
}

extension GuestHealth {
    func encode(_ out: inout FieldWriter) {
        out.put(20, flag: isWell)
        out.put(21, reason)
        out.put(22, output)
    }

    init(_ fields: FieldReader) throws(FrameFault) {
        self.init(
            isWell: try fields.flag(20), reason: String((fields.plainText(21) ?? "").prefix(GuestHealth.longestOutput)),
            output: String((fields.plainText(22) ?? "").prefix(GuestHealth.longestOutput)))
    }
}
