/// A large value on the heap. It is coded, compared and hashed as the value itself.
///
/// The compiler copies a struct field by field, with code that it repeats in every type and every async function that
/// holds one. A box is one reference. Each change makes a new box, so change many fields on a local copy.
@propertyWrapper
package struct Boxed<Value: Sendable>: Sendable {
    /// Immutable and visible to the package, so that other modules read one field without copying the value.
    package final class Storage: Sendable {
        package let value: Value

        init(_ value: Value) { self.value = value }
    }

    package private(set) var storage: Storage

    package init(wrappedValue: Value) { storage = Storage(wrappedValue) }

    package var wrappedValue: Value {
        get { storage.value }
        set { storage = Storage(newValue) }
    }
}

extension Boxed: Equatable where Value: Equatable {
    package static func == (one: Self, other: Self) -> Bool { one.wrappedValue == other.wrappedValue }
}

extension Boxed: Hashable where Value: Hashable {
    package func hash(into hasher: inout Hasher) { wrappedValue.hash(into: &hasher) }
}

extension Boxed: Codable where Value: Codable {
    package init(from decoder: any Decoder) throws { self.init(wrappedValue: try Value(from: decoder)) }

    package func encode(to encoder: any Encoder) throws { try wrappedValue.encode(to: encoder) }
}

// Coders get the value's type, which OpenAPI schemas are made from, and nil stays an absent key.
extension KeyedDecodingContainer {
    package func decode<Value: Codable>(_ type: Boxed<Value>.Type, forKey key: Key) throws -> Boxed<Value> {
        Boxed(wrappedValue: try decode(Value.self, forKey: key))
    }

    package func decode<Value: Codable>(_ type: Boxed<Value?>.Type, forKey key: Key) throws -> Boxed<Value?> {
        Boxed(wrappedValue: try decodeIfPresent(Value.self, forKey: key))
    }
}

extension KeyedEncodingContainer {
    package mutating func encode<Value: Codable>(_ box: Boxed<Value>, forKey key: Key) throws {
        try encode(box.wrappedValue, forKey: key)
    }

    package mutating func encode<Value: Codable>(_ box: Boxed<Value?>, forKey key: Key) throws {
        try encodeIfPresent(box.wrappedValue, forKey: key)
    }
}
