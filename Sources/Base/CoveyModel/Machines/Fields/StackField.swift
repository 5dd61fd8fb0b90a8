/// A key of a stack file: its name, syntax and comparison.
package struct StackField: Sendable {
    /// The YAML form of a value.
    package enum Form: Sendable {
        /// A string, restricted to `words` unless that is empty.
        case text(words: [String] = [])
        case number(ClosedRange<Int64>)
        case flag
        /// An ordered list of strings.
        case list
        /// An unordered list of strings.
        case set
        case map
    }

    /// The key.
    package let name: String
    /// The description, for help and the JSON Schema.
    package let about: String
    /// The form of its value.
    package let form: Form
    /// A valid value, for error hints.
    package let example: String
    /// Whether a change requires replacing the resource.
    package let isFixed: Bool
    /// Whether a file must set it.
    package let isRequired: Bool
    /// The value that is equivalent to leaving it unset. Exports omit it.
    package let standard: StackValue?
    /// The canonical spelling of one item, or several for a range; nil if it is invalid.
    package let canonical: @Sendable (String) -> [String]?
    /// Whether it is a command: an argument may be empty, and a single string is split into words.
    package internal(set) var isCommand = false
    /// Whether plans compare it with the existing resource.
    package internal(set) var isCompared = true
    /// Whether `covey export` writes it.
    package internal(set) var isExported = true
    /// The remedy for an item that lacks its unit; nil for any other.
    package internal(set) var unitHint: @Sendable (String) -> String? = { _ in nil }
    /// Replaces equality if a declaration can leave parts unspecified.
    private var fits: (@Sendable (_ existing: StackValue, _ declared: StackValue) -> Bool)?

    /// Describes a key.
    package init(
        _ name: String, _ form: Form, _ example: String, isFixed: Bool = false, isRequired: Bool = false,
        standard: StackValue? = nil, about: String, canonical: @escaping @Sendable (String) -> [String]? = { [$0] }
    ) {
        self.name = name
        self.form = form
        self.example = example
        self.isFixed = isFixed
        self.isRequired = isRequired
        self.standard = standard
        self.about = about
        self.canonical = canonical
    }

    /// The key with a custom comparison of the existing and the declared value.
    package func fitting(_ fits: @escaping @Sendable (StackValue, StackValue) -> Bool) -> StackField {
        var field = self
        field.fits = fits
        return field
    }

    /// Whether the existing value satisfies the declared one.
    package func isFulfilled(_ declared: StackValue, by existing: StackValue?) -> Bool {
        guard let existing else { return declared == empty || declared == standard }
        return fits?(existing, declared) ?? (existing == declared)
    }

    /// The empty value of its form; nil for strings and numbers.
    package var empty: StackValue? {
        switch form {
        case .list, .set: .list([])
        case .map: .map([:])
        case .flag: .flag(false)
        case .text, .number: nil
        }
    }
}
