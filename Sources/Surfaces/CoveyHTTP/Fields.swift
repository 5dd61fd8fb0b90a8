package import CoveyModel

/// A JSON object of a request. Clients send every field, so null and empty values count as missing.
package struct Fields: Sendable {
    package static let mostItems: Int = 4096

    package let members: [String: JSONValue]
    /// The most items of one of its own lists.
    private var longestList: Int = Fields.mostItems

    package init(_ value: JSONValue?) { members = value?.members.filter { $0.value != .null } ?? [:] }

    package init(json bytes: [UInt8], mostItems: Int = Fields.mostItems) throws {
        try HTTPLimits.checkDepth(bytes, mostValues: mostItems + 3 * Self.mostItems)
        guard let value = bytes.isEmpty ? .null : JSONValue(bytes: bytes),
            value == .null || value == .object(value.members)
        else {
            throw CoveyError(.invalid, "the request is not a valid JSON object")
        }
        self.init(value)
        longestList = mostItems
    }

    /// The members that are not empty, zero or false.
    package var given: [String: JSONValue] {
        members.filter { ![.string(""), .integer(0), .bool(false), .array([]), .object([:])].contains($0.value) }
    }

    package func text(_ key: String) throws -> String? {
        try read(key, "a string", \.text).flatMap { $0.isEmpty ? nil : $0 }
    }

    /// Zero is kept.
    package func number(_ key: String) throws -> Int64? { try read(key, "a whole number", \.whole) }

    package func positive(_ key: String) throws -> Int64? {
        guard let number = try number(key), number != 0 else { return nil }
        guard number > 0 else { throw CoveyError(.invalid, "\(key) cannot be negative") }
        return number
    }

    package func flag(_ key: String) throws -> Bool {
        try read(key, "true or false") { if case .bool(let flag) = $0 { flag } else { nil } } ?? false
    }

    /// One string counts as a list.
    package func texts(_ key: String) throws -> [String] {
        try read(key, "a list of strings") { value in
            let items = value.elements ?? [value]
            return items.allSatisfy { $0.text != nil } ? items.compactMap(\.text) : nil
        } ?? []
    }

    package func pairs(_ key: String) throws -> [String: String] {
        let object = try object(key)
        return try object.members.reduce(into: [:]) { $0[$1.key] = try object.text($1.key) ?? "" }
    }

    package func object(_ key: String) throws -> Fields {
        Fields(try read(key, "an object") { if case .object = $0 { $0 } else { nil } })
    }

    package func objects(_ key: String) throws -> [Fields] {
        try read(key, "a list", \.elements)?.map(Fields.init) ?? []
    }

    /// The keys of an object, also those whose value is null.
    package func keys(_ key: String) throws -> [String] {
        _ = try object(key)
        return members[key]?.members.keys.sorted() ?? []
    }

    /// Errors: ``ErrorCode/unsupported`` if one of these is given.
    package func refuse(_ keys: String..., because alternative: String) throws {
        if let key = keys.first(where: given.keys.contains) { throw CoveyError.refusing(key, alternative) }
    }

    private func read<T>(_ key: String, _ expected: String, _ convert: (JSONValue) -> T?) throws -> T? {
        // dockerd ignores the case of keys, and some clients rely on that.
        guard
            let value = members[key]
                ?? members.first(where: {
                    $0.key.utf8.count == key.utf8.count && $0.key.lowercased() == key.lowercased()
                })?.value
        else { return nil }
        guard value.elements?.count ?? value.members.count <= longestList else {
            throw CoveyError(.invalid, "\(key) has more than \(longestList) items")
        }
        guard let converted = convert(value) else { throw CoveyError(.invalid, "\(key) must be \(expected)") }
        return converted
    }
}
