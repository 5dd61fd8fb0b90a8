internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel

/// A JSON object of a request. Clients send every field, so null and empty values count as missing.
struct Fields: Sendable {
    private static let mostItems = 4096

    let members: [String: JSONValue]

    init(_ value: JSONValue?) { members = value?.members.filter { $0.value != .null } ?? [:] }

    init(json bytes: [UInt8]) throws {
        try HTTPLimits.checkDepth(bytes)
        guard let value = bytes.isEmpty ? .null : JSONValue(bytes: bytes),
            value == .null || value == .object(value.members)
        else {
            throw CoveyError(.invalid, "the request is not a valid JSON object")
        }
        self.init(value)
    }

    /// The members that are not empty, zero or false.
    var given: [String: JSONValue] {
        members.filter { ![.string(""), .integer(0), .bool(false), .array([]), .object([:])].contains($0.value) }
    }

    func text(_ key: String) throws -> String? { try read(key, "a string", \.text)?.unlessEmpty }

    /// Zero is kept.
    func number(_ key: String) throws -> Int64? { try read(key, "a whole number", \.whole) }

    func positive(_ key: String) throws -> Int64? {
        guard let number = try number(key), number != 0 else { return nil }
        guard number > 0 else { throw CoveyError(.invalid, "\(key) cannot be negative") }
        return number
    }

    func flag(_ key: String) throws -> Bool {
        try read(key, "true or false") { if case .bool(let flag) = $0 { flag } else { nil } } ?? false
    }

    /// One string counts as a list.
    func texts(_ key: String) throws -> [String] {
        try read(key, "a list of strings") { value in
            let items = value.elements ?? [value]
            return items.allSatisfy { $0.text != nil } ? items.compactMap(\.text) : nil
        } ?? []
    }

    func pairs(_ key: String) throws -> [String: String] {
        let object = try object(key)
        return try object.members.reduce(into: [:]) { $0[$1.key] = try object.text($1.key) ?? "" }
    }

    func object(_ key: String) throws -> Fields {
        Fields(try read(key, "an object") { if case .object = $0 { $0 } else { nil } })
    }

    func objects(_ key: String) throws -> [Fields] { try read(key, "a list", \.elements)?.map(Fields.init) ?? [] }

    /// The keys of an object, also those whose value is null.
    func keys(_ key: String) throws -> [String] {
        _ = try object(key)
        return members[key]?.members.keys.sorted() ?? []
    }

    /// Errors: ``ErrorCode/unsupported`` if one of these is given.
    func refuse(_ keys: String..., because alternative: String) throws {
        if let key = keys.first(where: given.keys.contains) { throw CoveyError.refusing(key, alternative) }
    }

    /// `ConsoleSize`, which is rows and columns.
    var consoleSize: TerminalSize? {
        guard let size = members["ConsoleSize"]?.elements?.compactMap(\.whole), size.count == 2,
            size.allSatisfy({ $0 > 0 && $0 < 10000 })
        else { return nil }
        return TerminalSize(columns: Int(size[1]), rows: Int(size[0]))
    }

    private func read<T>(_ key: String, _ expected: String, _ convert: (JSONValue) -> T?) throws -> T? {
        // dockerd ignores the case of keys, and some clients rely on that.
        guard
            let value = members[key]
                ?? members.first(where: {
                    $0.key.utf8.count == key.utf8.count && $0.key.lowercased() == key.lowercased()
                })?.value
        else { return nil }
        guard value.elements?.count ?? value.members.count <= Self.mostItems else {
            throw CoveyError(.invalid, "\(key) has more than \(Self.mostItems) items")
        }
        guard let converted = convert(value) else { throw CoveyError(.invalid, "\(key) must be \(expected)") }
        return converted
    }
}

extension String {
    /// The text before and after the first separator; nil after if there is none.
    func halves(_ separator: Character) -> (name: String, value: String?) {
        let parts = split(separator: separator, maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
        return (parts[0], parts.dropFirst().first)
    }
}

extension [String] {
    /// The `NAME=VALUE` entries by name.
    var variables: [String: String] { map { $0.halves("=") }.reduce(into: [:]) { $0[$1.name] = $1.value } }
}
