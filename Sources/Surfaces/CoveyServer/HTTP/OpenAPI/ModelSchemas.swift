internal import CoveyAPI
internal import CoveyModel
internal import FoundationEssentials

/// Finds the JSON Schema of model types by decoding them, and noting what they ask for.
final class ModelSchemas {
    /// Types that read one string accept one of these.
    private static let texts = [
        "", "2030-01-31T12:00:00Z", "01890000-0000-7000-8000-000000000000", "0badcafe", "10.0.0.0/24", "10.0.0.1",
        "fd00::/64", "fd00::1", "02:00:00:00:00:01", "never", "open", "true", "pending", "agent", "1:1", "a", "0.5",
        "a=10.0.0.1", "/a", "whole", "stack", "vm",
        "sha256:" + String(repeating: "0", count: 64),
    ]

    /// The types that are objects, by name.
    private(set) var named: [String: PrintedValue] = [:]
    /// Types that could not be decoded, whose schema may therefore lack fields.
    private(set) var incomplete: Set<String> = []

    func schema(of type: any Decodable.Type) -> PrintedValue { examine(type).schema }

    fileprivate func examine<T: Decodable>(_ type: T.Type) -> (schema: PrintedValue, value: T?) {
        switch type {
        // It is also octal, and base64.
        case is String.Type: return (["type": "string"], "0000" as? T)
        case is Bool.Type: return (["type": "boolean"], false as? T)
        case is Double.Type: return (["type": "number"], 1.0 as? T)
        case let integer as any BinaryInteger.Type: return (["type": "integer"], integer.init(1) as? T)
        case is Timestamp.Type: return (["type": "string", "format": "date-time"], Timestamp(milliseconds: 0) as? T)
        case let container as any SchemaContainer.Type: return (container.schema(self), container.empty as? T)
        case _: break
        }
        if let cases = (type as? any CaseIterable.Type)?.all.compactMap({ $0 as? any Encodable }),
            let words = try? cases.map({ try PrintedValue(encoding: $0) }), words.allSatisfy({ $0.text != nil })
        {
            return (["type": "string", "enum": .list(words)], cases.first as? T)
        }
        var (probe, value): (Probe, T?) = (Probe(self, text: ""), nil)
        for text in Self.texts where value == nil {
            probe = Probe(self, text: text)
            value = (try? T(from: probe)) ?? (type as? any SchemaExample.Type)?.example as? T
            if probe.single?["type"] != "string" { break }
        }
        let name = String(String(reflecting: type).prefix { $0 != "<" }.drop { $0 != "." }.dropFirst())
        if value == nil { incomplete.insert(name) }
        if let single = probe.single { return (single, value) }
        var schema: PrintedValue = ["type": "object", "properties": .object(probe.properties)]
        // The keys of an enumeration's cases exclude each other.
        if !probe.required.isEmpty, value.map({ Mirror(reflecting: $0).displayStyle }) != .enum {
            schema["required"] = .list(probe.required.map { .text($0) })
        }
        named[name] = schema
        return (["$ref": "#/components/schemas/\(name)"], value)
    }
}

extension CaseIterable {
    fileprivate static var all: [Any] { Array(allCases) }
}

/// An enumeration with associated values, which cannot be decoded without knowing a case.
private protocol SchemaExample { static var example: Self { get } }

extension ImageSpec.Source: SchemaExample { fileprivate static var example: Self { .builtIn } }

private protocol SchemaContainer {
    static var empty: Self { get }
    static func schema(_ schemas: ModelSchemas) -> PrintedValue
}

extension Array: SchemaContainer where Element: Decodable {
    fileprivate static var empty: Self { [] }
    fileprivate static func schema(_ schemas: ModelSchemas) -> PrintedValue {
        ["type": "array", "items": schemas.schema(of: Element.self)]
    }
}

extension Set: SchemaContainer where Element: Decodable {
    fileprivate static var empty: Self { [] }
    fileprivate static func schema(_ schemas: ModelSchemas) -> PrintedValue { [Element].schema(schemas) }
}

extension EmptyWhenAbsent: SchemaContainer {
    fileprivate static var empty: Self { Self(wrappedValue: []) }
    fileprivate static func schema(_ schemas: ModelSchemas) -> PrintedValue { [Element].schema(schemas) }
}

extension Dictionary: SchemaContainer where Value: Decodable {
    fileprivate static var empty: Self { [:] }
    fileprivate static func schema(_ schemas: ModelSchemas) -> PrintedValue {
        ["type": "object", "additionalProperties": schemas.schema(of: Value.self)]
    }
}

/// A decoder that has whatever one type asks for.
private final class Probe: Decoder, SingleValueDecodingContainer {
    private struct Keyed<Key: CodingKey>: KeyedDecodingContainerProtocol {
        let probe: Probe
        var codingPath: [any CodingKey] { [] }
        var allKeys: [Key] { [] }

        func contains(_ key: Key) -> Bool {
            probe.optional = key.stringValue
            return true
        }

        func decodeNil(forKey key: Key) -> Bool { false }

        func decode<T: Decodable>(_ type: T.Type, forKey key: Key) throws -> T {
            let (schema, value) = probe.schemas.examine(type)
            probe.properties.append(.init(key.stringValue, schema))
            if probe.optional != key.stringValue { probe.required.append(key.stringValue) }
            guard let value else { throw Probe.unsupported }
            return value
        }

        func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type, forKey key: Key) throws
            -> KeyedDecodingContainer<Nested>
        { throw Probe.unsupported }
        func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer { throw Probe.unsupported }
        func superDecoder() throws -> any Decoder { throw Probe.unsupported }
        func superDecoder(forKey key: Key) throws -> any Decoder { throw Probe.unsupported }
    }

    private static let unsupported = CoveyError(.internalError, "this type's schema cannot be found")

    private let schemas: ModelSchemas
    private let text: String
    /// The key that was last tested for presence.
    private var optional: String?
    private(set) var properties: [PrintedValue.Field] = []
    private(set) var required: [String] = []
    /// The schema of a type that is one value.
    private(set) var single: PrintedValue?
    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    init(_ schemas: ModelSchemas, text: String) { (self.schemas, self.text) = (schemas, text) }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedDecodingContainer<Key> { .init(Keyed(probe: self)) }
    func unkeyedContainer() throws -> any UnkeyedDecodingContainer { throw Self.unsupported }
    func singleValueContainer() -> any SingleValueDecodingContainer { self }
    func decodeNil() -> Bool { false }

    func decode<T: Decodable>(_ type: T.Type) throws -> T {
        let (schema, value) = schemas.examine(type)
        single = schema
        guard let value = text as? T ?? value else { throw Self.unsupported }
        return value
    }
}
