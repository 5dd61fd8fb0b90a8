package import CoveyModel

/// The JSON Schema of a stack's file, for editors.
package enum StackSchema {
    /// The schema (draft 2020-12).
    package static var value: JSONValue {
        var properties: [String: JSONValue] = [
            "stack": .object([
                "type": .string("string"), "pattern": .string("^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$"),
                "description": .string("Name of the stack, stored on its resources in the label \(Stack.label)."),
            ])
        ]
        for field in StackKind.stack.fields { properties[field.name] = property(field) }
        for kind in StackKind.allCases {
            properties[kind.rawValue] = .object([
                "type": types("object"),
                "additionalProperties": resource(kind),
                "description": .string("The stack's \(kind.rawValue), by name."),
            ])
        }
        return .object([
            "$schema": .string("https://json-schema.org/draft/2020-12/schema"),
            "title": .string("Covey stack file"),
            "type": .string("object"),
            "required": .array([.string("stack")]),
            "properties": .object(properties),
            "patternProperties": extensions,
            "additionalProperties": .bool(false),
        ])
    }

    /// Keys that start with `x-` are ignored.
    private static var extensions: JSONValue { .object(["^x-": .bool(true)]) }

    /// An empty value is allowed too, and means unset.
    private static func types(_ names: String...) -> JSONValue { .array((names + ["null"]).map { .string($0) }) }

    private static func resource(_ kind: StackKind) -> JSONValue {
        var properties: [String: JSONValue] = [:]
        for field in kind.fields { properties[field.name] = property(field) }
        let required = kind.fields.filter(\.isRequired).map { JSONValue.string($0.name) }
        var schema: [String: JSONValue] = [
            // A name with nothing behind it has what the daemon chooses.
            "type": required.isEmpty ? .array([.string("object"), .string("null")]) : .string("object"),
            "properties": .object(properties),
            "patternProperties": extensions,
            "additionalProperties": .bool(false),
        ]
        if !required.isEmpty { schema["required"] = .array(required) }
        return .object(schema)
    }

    private static func property(_ field: StackField) -> JSONValue {
        var schema: [String: JSONValue] = ["description": .string(field.about)]
        switch field.form {
        case .text(let words):
            // `512` and `true` are texts where a text is meant.
            schema["type"] = types("string", "number")
            if !words.isEmpty { schema["enum"] = .array(words.map { .string($0) }) }
        case .number(let range):
            schema["type"] = types("integer")
            schema["minimum"] = .integer(range.lowerBound)
            schema["maximum"] = .integer(range.upperBound)
        case .flag: schema["type"] = types("boolean")
        case .list, .set:
            schema["type"] = types("array", "string", "object")
            schema["items"] = .object(["type": .string("string")])
        case .map:
            schema["type"] = types("object", "array")
            schema["additionalProperties"] = .object([
                "type": .array([.string("string"), .string("number"), .string("boolean")])
            ])
        }
        switch field.form {
        case .text(words: []), .list, .set: schema["examples"] = .array([.string(field.example)])
        case .text, .number, .flag, .map: break
        }
        return .object(schema)
    }
}
