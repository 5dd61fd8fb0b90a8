internal import CoveyAPI
internal import CoveyModel

/// Takes out of what is sent to others what may be a secret: by the names of fields, by the forms that secrets have, and
/// by what is known to be one.
struct Scrubber: Sendable {
    /// What stands in a secret's place.
    static let mark = "REMOVED"

    /// Values that are taken out wherever they stand, longest first.
    private let known: [String]

    /// A scrubber that knows some secrets. Short ones are words of other things, and are found by their fields alone.
    init(known: some Sequence<String> = []) {
        self.known = Set(known.filter { $0.utf8.count >= 6 }).sorted {
            ($0.utf8.count, $0) > ($1.utf8.count, $1)
        }
    }

    // MARK: fields

    /// Fields whose values are not for others, by a part of their names in lower-case letters.
    private static let names = [
        "environment", "password", "passwd", "secret", "token", "credential", "authorization", "privatekey",
        "userdata", "sshkeys", "content",
    ]

    /// Whether a field's value is not for others.
    static func isSecret(field name: String) -> Bool {
        let lower = name.lowercased()
        return lower == "env" || lower == "files" || names.contains { lower.contains($0) }
    }

    /// A model value as JSON.
    func json(_ value: some Encodable) throws -> String {
        text(scrub(try PrintedValue(encoding: value)).json + "\n")
    }

    /// The values that a model value's secret fields have.
    static func secrets(of value: some Encodable) throws -> [String] {
        var found: [String] = []
        collect(try PrintedValue(encoding: value), isInside: false, &found)
        return found
    }

    private static func collect(_ value: PrintedValue, isInside: Bool, _ found: inout [String]) {
        switch value {
        case .text(let text): if isInside { found.append(text) }
        case .list(let items): for item in items { collect(item, isInside: isInside, &found) }
        case .object(let fields):
            for field in fields { collect(field.value, isInside: isInside || isSecret(field: field.name), &found) }
        case .null, .bool, .integer, .number: break
        }
    }

    private func scrub(_ value: PrintedValue) -> PrintedValue {
        switch value {
        case .list(let items): return .list(items.map { scrub($0) })
        case .object(let fields):
            return .object(
                fields.map { field in
                    if Self.isSecret(field: field.name) { return PrintedValue.Field(field.name, hide(field.value)) }
                    // A program's name says what runs; what it is told may be a secret.
                    if field.name == "arguments", case .list(let words) = field.value {
                        let rest = words.dropFirst().map { _ in PrintedValue.text(Self.mark) }
                        return PrintedValue.Field(field.name, .list(words.prefix(1) + rest))
                    }
                    return PrintedValue.Field(field.name, scrub(field.value))
                })
        case .null, .bool, .integer, .number, .text: return value
        }
    }

    /// The names of variables stay.
    private func hide(_ value: PrintedValue) -> PrintedValue {
        switch value {
        case .object(let fields): .object(fields.map { PrintedValue.Field($0.name, hide($0.value)) })
        case .list(let items): .list(items.map { hide($0) })
        case .text: .text(Self.mark)
        case .null, .bool, .integer, .number: value
        }
    }

    // MARK: texts

    /// A text without what is a secret in it.
    func text(_ text: String) -> String {
        var text = text
        for secret in known { text = text.replacing(secret, with: Self.mark) }
        text = text.replacing(Self.key) { _ in "-----\(Self.mark)-----" }
        text = text.replacing(Self.userInformation) { "\($0.1)\(Self.mark)@" }
        text = text.replacing(Self.scheme) { "\($0.1) \(Self.mark)" }
        return text.replacing(Self.assignment) { "\($0.1)\($0.2)\(Self.mark)" }
    }

    /// A private key in PEM form, also one that is cut off or whose lines are escaped.
    private static var key: Regex<Substring> {
        /-----BEGIN [A-Z ]*PRIVATE KEY-----(?s:.)*?(?:-----END [A-Z ]*PRIVATE KEY-----|\z)/
    }

    /// `https://user:password@`.
    private static var userInformation: Regex<(Substring, Substring)> { /([a-zA-Z][a-zA-Z0-9+.\-]*:\/\/)[^\/\s"'@]+@/ }

    /// `Authorization: Bearer …`.
    private static var scheme: Regex<(Substring, Substring)> { /((?i:bearer|basic))\s+[A-Za-z0-9+\/=._~\-]{6,}/ }

    /// `password=…`, `"token": "…"`.
    private static var assignment: Regex<(Substring, Substring, Substring)> {
        /((?i:password|passwd|passphrase|secret|token|api[_\-]?key|access[_\-]?key))(["']?\s*[:=]\s*["']?)[^\s"',;}&]+/
    }
}
