internal import CoveyAPI
internal import CoveyHTTP
internal import CoveyModel
internal import FoundationEssentials
internal import SwiftProtobuf

/// Turns what a caller wrote into a serialized message. Errors: ``ErrorCode/invalid``, which name the field.
extension MessageType {

    func serialize(json: [UInt8]) throws -> [UInt8] {
        try HTTPLimits.checkDepth(json)
        do {
            return try JSONDecoder().decode(JSONMessage.self, from: Data(json), configuration: self).bytes
        } catch is DecodingError {
            throw CoveyError(.invalid, "the body is not valid JSON", remedy: "send one JSON object in UTF-8")
        }
    }

    /// - Parameter name: Of a field; a nested one has dots.
    func serialize(parameter name: String, _ text: String) throws -> [UInt8] {
        var (type, outer, parts) = (self, [Int](), name.split(separator: ".", omittingEmptySubsequences: false)[...])
        while let part = parts.popFirst() {
            guard let field = type[part] else { break }
            if let inner = field.message, !field.isRepeated {
                outer.append(field.number)
                type = inner
            } else if parts.isEmpty {
                let leaf = WireField(field.number, try field.kind.value(text, of: name)).serialized
                return outer.reversed().reduce(leaf) { WireField($1, bytes: $0).serialized }
            } else {
                break
            }
        }
        throw type.unknown("parameter", name)
    }

    fileprivate func unknown(_ noun: String, _ name: String) -> CoveyError {
        let known = fields.map(\.name).joined(separator: ", ")
        return CoveyError(
            .invalid, "unknown \(noun) \"\(name.prefix(64))\"",
            remedy: known.isEmpty ? "see /openapi.json" : "use one of: \(known)")
    }
}

extension MessageType.Kind {
    fileprivate func mismatch(_ name: String) -> CoveyError {
        let expected =
            switch self {
            case .string: "a string"
            case .bytes: "a string in base64"
            case .bool: "true or false"
            case .double: "a number"
            case .timestamp: "an RFC 3339 time, such as \"2030-01-31T12:00:00Z\""
            case .duration: "a duration, such as \"90s\" or \"10m\""
            case .integer(let range) where range.upperBound == .max:
                "\(range.lowerBound < 0 ? "a" : "an unsigned") 64-bit integer"
            case .integer(let range): "an integer from \(range.lowerBound) to \(range.upperBound)"
            case .enumeration(let values): "one of: \(values.map(\.word).joined(separator: ", "))"
            case .message, .map: "an object"
            }
        return CoveyError(.invalid, "\(name.isEmpty ? "the body" : name.prefix(128)) must be \(expected)")
    }

    fileprivate func value(_ text: String, of name: String) throws -> WireField.Value {
        switch self {
        case .string: return .bytes(ArraySlice(text.utf8))
        case .bytes: if let data = Data(base64Encoded: text) { return .bytes(ArraySlice(data)) }
        case .bool: if let value = text.isEmpty ? true : Bool(text) { return .varint(value ? 1 : 0) }
        case .double: if let value = Double(text), value.isFinite { return .double(value) }
        case .integer(let range):
            if let value = Int64(text), range.contains(value) { return .varint(UInt64(bitPattern: value)) }
        case .timestamp:
            if let time = Timestamp(text) {
                return .bytes(ArraySlice(try Google_Protobuf_Timestamp(time).serializedBytes() as [UInt8]))
            }
        case .duration:
            if let duration = Duration(text: text) {
                let message = Google_Protobuf_Duration(milliseconds: duration.wholeMilliseconds)
                return .bytes(ArraySlice(try message.serializedBytes() as [UInt8]))
            }
        case .enumeration(let values):
            // Some resources print these in lowerCamelCase.
            let letters = text.lowercased().filter { $0 != "-" }
            if let value = values.first(where: { $0.word.filter { $0 != "-" } == letters }) {
                return .varint(UInt64(value.number))
            }
        case .map(let kind):
            guard let equals = text.firstIndex(of: "=") else { throw CoveyError(.invalid, "\(name) must be KEY=VALUE") }
            return Self.entry(text[..<equals], try kind.value(String(text[equals...].dropFirst()), of: name))
        case .message: break
        }
        throw mismatch(name)
    }

    fileprivate static func entry(_ key: Substring, _ value: WireField.Value) -> WireField.Value {
        .bytes(ArraySlice(WireField(1, bytes: key.utf8).serialized + WireField(2, value).serialized))
    }
}

private struct JSONMessage: DecodableWithConfiguration {
    private struct Key: CodingKey {
        let stringValue: String
        var intValue: Int? { nil }

        init(stringValue: String) { self.stringValue = stringValue }
        init?(intValue: Int) { nil }
    }

    let bytes: [UInt8]

    init(from decoder: any Swift.Decoder, configuration type: MessageType) throws {
        bytes = try Self.message(type, decoder, path: "")
    }

    private static func message(_ type: MessageType, _ decoder: any Swift.Decoder, path: String) throws -> [UInt8] {
        guard let object = try? decoder.container(keyedBy: Key.self) else {
            throw MessageType.Kind.message(type).mismatch(path)
        }
        var (bytes, chosen) = ([UInt8](), [Int32: String]())
        for key in object.allKeys.sorted(by: { $0.stringValue < $1.stringValue }) {
            let name = path.isEmpty ? key.stringValue : "\(path).\(key.stringValue)"
            guard let field = type[key.stringValue] else { throw type.unknown("field", name) }
            if try object.decodeNil(forKey: key) { continue }
            if let choice = field.choice, let other = chosen.updateValue(name, forKey: choice) {
                throw CoveyError(.invalid, "\(other) and \(name) cannot both be given")
            }
            for value in try values(field, try object.superDecoder(forKey: key), name) {
                bytes += WireField(field.number, value).serialized
            }
        }
        return bytes
    }

    private static func values(_ field: MessageType.Field, _ decoder: any Swift.Decoder, _ name: String) throws
        -> [WireField.Value]
    {
        if case .map(let kind) = field.kind {
            guard let object = try? decoder.container(keyedBy: Key.self) else { throw field.kind.mismatch(name) }
            return try object.allKeys.map { key in
                let value = try value(kind, try object.superDecoder(forKey: key), "\(name).\(key.stringValue)")
                return MessageType.Kind.entry(key.stringValue[...], value)
            }
        }
        guard field.isRepeated else { return [try value(field.kind, decoder, name)] }
        guard var list = try? decoder.unkeyedContainer() else { throw CoveyError(.invalid, "\(name) must be an array") }
        var values: [WireField.Value] = []
        while !list.isAtEnd {
            values.append(try value(field.kind, try list.superDecoder(), "\(name)[\(values.count)]"))
        }
        return values
    }

    private static func value(_ kind: MessageType.Kind, _ decoder: any Swift.Decoder, _ name: String) throws
        -> WireField.Value
    {
        let single = try decoder.singleValueContainer()
        let text: String?
        switch kind {
        case .message(let type): return .bytes(ArraySlice(try message(type, decoder, path: name)))
        case .bool: text = (try? single.decode(Bool.self))?.description
        case .double: text = (try? single.decode(Double.self))?.description
        case .integer: text = (try? single.decode(Int64.self))?.description
        case .string, .bytes, .timestamp, .duration, .enumeration, .map: text = try? single.decode(String.self)
        }
        guard let text else { throw kind.mismatch(name) }
        return try kind.value(text, of: name)
    }
}
