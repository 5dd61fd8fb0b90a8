/// A protobuf message type, as far as the HTTP API needs to know it.
struct MessageType: Sendable {
    indirect enum Kind: Sendable {
        case string, bytes, bool, double, timestamp, duration
        case integer(ClosedRange<Int64>)
        /// The values other than "unspecified", as lower-case words.
        case enumeration([(word: String, number: Int32)])
        case message(MessageType)
        /// Its keys are strings.
        case map(Kind)
    }

    struct Field: Sendable {
        /// In lowerCamelCase.
        var name: String
        var number: Int
        var kind: Kind
        /// False for a map.
        var isRepeated = false
        /// Whether unset differs from zero.
        var isOptional = false
        /// The index of its `oneof`.
        var choice: Int32?
        var comment = ""

        var message: MessageType? { if case .message(let type) = kind { type } else { nil } }
        var isBytes: Bool { if case .bytes = kind { true } else { false } }
        var isMap: Bool { if case .map = kind { true } else { false } }
    }

    /// Without the package.
    var name: String
    var fields: [Field]
    var comment = ""

    subscript(name: some StringProtocol) -> Field? { fields.first { $0.name == name } }

    /// The field that carries a stream's bytes.
    var data: Field? { fields.first(where: \.isBytes) }

    func without(_ names: [String]) -> MessageType {
        MessageType(name: name, fields: fields.filter { !names.contains($0.name) }, comment: comment)
    }
}
