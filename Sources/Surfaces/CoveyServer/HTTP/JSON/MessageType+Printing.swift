internal import CoveyAPI
internal import CoveyModel
internal import FoundationEssentials
internal import SwiftProtobuf

extension MessageType {
    /// The JSON of a serialized message: that of its model type if it has one, else its fields.
    func printed(_ message: ArraySlice<UInt8>) throws -> PrintedValue {
        if let form = ModelForm.all[name] { return try form.print(Array(message)) }
        let found = try WireField.all(in: message)
        var printed: [PrintedValue.Field] = []
        for field in fields {
            let own = found.filter { $0.number == field.number }
            let value: PrintedValue?
            if case .map(let kind) = field.kind {
                let entries = try own.map { entry in
                    let parts = try WireField.all(in: entry.bytes)
                    let key = String(decoding: parts.first { $0.number == 1 }?.bytes ?? [], as: UTF8.self)
                    return PrintedValue.Field(key, try kind.printed(parts.first { $0.number == 2 }) ?? .null)
                }
                value = .object(entries.sorted { $0.name < $1.name })
            } else if field.isRepeated {
                value = .list(try own.flatMap(field.kind.unpacked).compactMap { try field.kind.printed($0) })
            } else {
                value = own.isEmpty && field.isOptional ? nil : try field.kind.printed(own.last)
            }
            if let value { printed.append(.init(field.name, value)) }
        }
        return .object(printed)
    }
}

extension MessageType.Kind {
    /// Numbers in a list share one field.
    fileprivate func unpacked(_ field: WireField) -> [WireField] {
        switch (self, field.value) {
        case (.integer, .bytes(var rest)), (.enumeration, .bytes(var rest)), (.bool, .bytes(var rest)):
            var items: [WireField] = []
            while !rest.isEmpty { items.append(WireField(field.number, .varint(WireField.takeVarint(&rest)))) }
            return items
        case _: return [field]
        }
    }

    /// A field that is absent has its zero value. Nil for an unspecified enumeration.
    fileprivate func printed(_ field: WireField?) throws -> PrintedValue? {
        let bytes = field?.bytes ?? []
        let number = if case .varint(let value) = field?.value { Int64(bitPattern: value) } else { Int64(0) }
        switch self {
        case .string: return .text(String(decoding: bytes, as: UTF8.self))
        case .bytes: return .text(Data(bytes).base64EncodedString())
        case .bool: return .bool(number != 0)
        case .double: if case .double(let value) = field?.value { return .number(value) } else { return .number(0) }
        case .integer: return .integer(number)
        case .enumeration(let values): return values.first { $0.number == number }.map { .text($0.word) }
        case .timestamp: return .text("\(try Timestamp(Google_Protobuf_Timestamp(serializedBytes: Array(bytes))))")
        case .duration: return .text(Duration(try Google_Protobuf_Duration(serializedBytes: Array(bytes))).text)
        case .message(let type): return try type.printed(bytes)
        case .map: return nil
        }
    }
}

extension Duration {
    fileprivate init(_ message: Google_Protobuf_Duration) {
        self = .seconds(message.seconds) + .nanoseconds(message.nanos)
    }
}
