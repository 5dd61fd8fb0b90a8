/// A flag that records of older programs lack: what is absent is read as false, and false is left out.
@propertyWrapper
package struct FalseWhenAbsent: Hashable, Codable, Sendable {
    /// The flag.
    package var wrappedValue: Bool

    /// Wraps a flag.
    package init(wrappedValue: Bool) { self.wrappedValue = wrappedValue }

    package init(from decoder: any Decoder) throws { wrappedValue = try Bool(from: decoder) }

    package func encode(to encoder: any Encoder) throws { try wrappedValue.encode(to: encoder) }
}

extension KeyedDecodingContainer {
    /// Chosen over the general method by synthesized conformances.
    package func decode(_ type: FalseWhenAbsent.Type, forKey key: Key) throws -> FalseWhenAbsent {
        try decodeIfPresent(type, forKey: key) ?? FalseWhenAbsent(wrappedValue: false)
    }
}

extension KeyedEncodingContainer {
    /// Chosen over the general method by synthesized conformances.
    package mutating func encode(_ value: FalseWhenAbsent, forKey key: Key) throws {
        if value.wrappedValue { try encode(true, forKey: key) }
    }
}
