extension PrintedValue: ExpressibleByDictionaryLiteral, ExpressibleByArrayLiteral, ExpressibleByStringInterpolation,
    ExpressibleByBooleanLiteral
{
    package init(dictionaryLiteral elements: (String, PrintedValue)...) { self = .object(elements.map(Field.init)) }
    package init(arrayLiteral elements: PrintedValue...) { self = .list(elements) }
    package init(stringLiteral value: String) { self = .text(value) }
    package init(booleanLiteral value: Bool) { self = .bool(value) }
}

extension PrintedValue {
    /// A field of an object. Setting one that is new appends it.
    package subscript(name: String) -> PrintedValue? {
        get { if case .object(let fields) = self { fields.first { $0.name == name }?.value } else { nil } }
        set {
            guard case .object(var fields) = self else { return }
            let index = fields.firstIndex { $0.name == name }
            let place = index.map { $0..<$0 + 1 } ?? fields.count..<fields.count
            fields.replaceSubrange(place, with: newValue.map { [Field(name, $0)] } ?? [])
            self = .object(fields)
        }
    }

    package var text: String? { if case .text(let text) = self { text } else { nil } }
}
