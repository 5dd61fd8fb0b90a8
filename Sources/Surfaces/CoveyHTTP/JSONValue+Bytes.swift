package import CoveyModel
internal import FoundationEssentials

extension JSONValue {
    /// Nil if the bytes are not JSON, or are nested too deeply.
    package init?(bytes: some Sequence<UInt8>) {
        let bytes = Array(bytes)
        guard (try? HTTPLimits.checkDepth(bytes)) != nil,
            let value = try? JSONDecoder().decode(JSONValue.self, from: Data(bytes))
        else { return nil }
        self = value
    }

    /// On one line, with sorted keys.
    package func encoded() throws -> String {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return String(decoding: try encoder.encode(self), as: UTF8.self)
    }

    /// An object with these keys and empty values, which is how Go writes a set.
    package static func set(_ keys: some Sequence<String>) -> JSONValue {
        .object(Dictionary(keys.map { ($0, [:]) }) { $1 })
    }
}
