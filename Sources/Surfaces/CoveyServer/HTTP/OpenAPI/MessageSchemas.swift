internal import CoveyAPI

/// The JSON Schemas of message types, as the HTTP API reads and prints them.
final class MessageSchemas {
    enum Direction { case request, response }

    let models = ModelSchemas()
    private var named: [String: PrintedValue] = [:]

    /// Every schema that has been referred to.
    var components: PrintedValue {
        .object(named.merging(models.named) { own, _ in own }.sorted { $0.key < $1.key }.map { .init($0, $1) })
    }

    /// A reference to a type's schema.
    func reference(to type: MessageType, _ direction: Direction) -> PrintedValue {
        if direction == .response, let form = ModelForm.all[type.name] { return models.schema(of: form.model) }
        // A message and a model type may have one name, but different fields.
        let isOwnName = ["Request", "Response", "Mutation"].contains { type.name.hasSuffix($0) }
        let name = isOwnName ? type.name : type.name + (direction == .request ? "Input" : "Output")
        if named[name] == nil { named[name] = object(type, direction) }
        return ["$ref": "#/components/schemas/\(name)"]
    }

    func object(_ type: MessageType, _ direction: Direction) -> PrintedValue {
        var schema: PrintedValue = [
            "type": "object", "properties": .object(type.fields.map { .init($0.name, self.schema(of: $0, direction)) }),
        ]
        if !type.comment.isEmpty { schema["description"] = .text(type.comment) }
        if direction == .request { schema["additionalProperties"] = false }
        let required = type.fields.filter { field in
            if case .enumeration = field.kind { field.isRepeated } else { !field.isOptional }
        }
        if direction == .response, !required.isEmpty { schema["required"] = .list(required.map { .text($0.name) }) }
        return schema
    }

    func schema(of field: MessageType.Field, _ direction: Direction) -> PrintedValue {
        var schema = schema(of: field.kind, direction)
        if field.isRepeated { schema = ["type": "array", "items": schema] }
        if !field.comment.isEmpty { schema["description"] = .text(field.comment) }
        return schema
    }

    private func schema(of kind: MessageType.Kind, _ direction: Direction) -> PrintedValue {
        switch kind {
        case .string: ["type": "string"]
        case .bytes: ["type": "string", "contentEncoding": "base64"]
        case .bool: ["type": "boolean"]
        case .double: ["type": "number"]
        case .timestamp: ["type": "string", "format": "date-time"]
        case .duration: ["type": "string", "pattern": "^([0-9]+(ms|s|m|h|d))+$", "examples": ["90s", "10m"]]
        case .integer(let range):
            ["type": "integer", "minimum": .integer(range.lowerBound), "maximum": .integer(range.upperBound)]
        case .enumeration(let values): ["type": "string", "enum": .list(values.map { .text($0.word) })]
        case .message(let type): reference(to: type, direction)
        case .map(let kind): ["type": "object", "additionalProperties": schema(of: kind, direction)]
        }
    }
}
