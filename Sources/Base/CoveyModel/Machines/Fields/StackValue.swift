/// The value of a stack key in canonical form, so that equivalent values compare equal.
package enum StackValue: Hashable, Sendable {
    /// A single string, such as a size or an image name.
    case text(String)
    case number(Int64)
    case flag(Bool)
    case list([String])
    case map([String: String])

    /// The value of a text that is not set.
    package static let unset = StackValue.text("")

    /// The value on one line, for display.
    package var shown: String {
        switch self {
        case .text(let text): text
        case .number(let number): "\(number)"
        case .flag(let flag): flag ? "yes" : "no"
        case .list(let texts): texts.isEmpty ? "none" : texts.joined(separator: ", ")
        case .map(let pairs):
            pairs.isEmpty
                ? "none" : pairs.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value)" }.joined(separator: ", ")
        }
    }
}
