/// A value that can stand in ``JSONValue/fields(_:)``.
package protocol JSONConvertible: Sendable {
    var jsonValue: JSONValue { get }
}

extension JSONValue: JSONConvertible {
    package var jsonValue: JSONValue { self }

    /// An object of these members.
    package static func fields(_ members: KeyValuePairs<String, any JSONConvertible>) -> JSONValue {
        .object(Dictionary(members.map { ($0, $1.jsonValue) }) { $1 })
    }

    /// The members of an object; empty for anything else.
    package var members: [String: JSONValue] { if case .object(let members) = self { members } else { [:] } }

    /// This object, with these members added or replaced.
    package func with(_ more: KeyValuePairs<String, any JSONConvertible>) -> JSONValue {
        .object(members.merging(Self.fields(more).members) { $1 })
    }
}

extension String: JSONConvertible { package var jsonValue: JSONValue { .string(self) } }
extension Bool: JSONConvertible { package var jsonValue: JSONValue { .bool(self) } }
extension Int: JSONConvertible { package var jsonValue: JSONValue { .integer(Int64(self)) } }
extension Int64: JSONConvertible { package var jsonValue: JSONValue { .integer(self) } }
extension UInt64: JSONConvertible { package var jsonValue: JSONValue { .large(self) } }

extension Optional: JSONConvertible where Wrapped: JSONConvertible {
    package var jsonValue: JSONValue { map(\.jsonValue) ?? .null }
}

extension Array: JSONConvertible where Element: JSONConvertible {
    package var jsonValue: JSONValue { .array(map(\.jsonValue)) }
}

extension Dictionary: JSONConvertible where Key == String, Value: JSONConvertible {
    package var jsonValue: JSONValue { .object(mapValues(\.jsonValue)) }
}
