/// What a caller without `vm:use` gets in place of a variable's value.
package enum HiddenValue {
    package static let text: String = "(hidden: needs vm:use)"

    /// Keeps a response from being written back as if it were complete.
    ///
    /// - Throws: ``ErrorCode/invalid`` if one of the values is ``text``.
    package static func refuse(among values: [String: String]) throws(CoveyError) {
        guard let name = values.filter({ $0.value == text }).keys.min() else { return }
        throw CoveyError(
            .invalid, "the value of \(name) is the placeholder that a caller without vm:use gets",
            remedy: "give the real value, or read it again with a role such as operator")
    }
}
