internal import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

/// Replaces the values of variables, and what gives them away, with ``HiddenValue/text``.
///
/// It follows the API's descriptors, so it finds a listed field in every response that contains its message.
struct HiddenFields: Sendable {
    /// As `MESSAGE.FIELD`. A map keeps its keys, and bytes are left out.
    static let names: Set<String> = [
        "MachineSpec.environment", "Program.environment", "HeaderRule.value", "MachineFile.content",
        // A commit or a build puts variables into an image, and a container's annotation repeats them.
        "ImageConfiguration.environment", "ImageChoices.environment", "ImageChoices.layerConfiguration",
        "ImageStep.createdBy", "MachineSpec.annotations",
        // A digest gives away a short password.
        "MachineShape.environment", "AppliedFile.sha256", "OptionValue.items", "OptionValue.entries",
    ]

    static let ofAPI: Result<HiddenFields, any Error> = Result { try HiddenFields() }

    /// By the full name of each method whose responses have such fields. A type has only the fields that lead to them.
    private(set) var responses: [String: MessageType] = [:]

    private init() throws {
        let types: APITypes = try APITypes()
        let prefix: String = "covey.v1."
        for method in APIServices.rules.keys where method.hasPrefix(prefix) {
            responses[method] = Self.pruned(try types.method(String(method.dropFirst(prefix.count))).output)
        }
    }

    /// - Parameter type: One of ``responses``.
    static func hide(in message: ArraySlice<UInt8>, _ type: MessageType) throws -> [UInt8] {
        let fields: [WireField] = try WireField.all(in: message)
        // Of the keys that a stack's file had, only this one has variables.
        if type.name == "OptionValue", key(among: fields) != MachineField.env.key.name { return Array(message) }
        var result: [UInt8] = []
        for wire in fields {
            guard let field = type.fields.first(where: { $0.number == wire.number }) else {
                result += wire.serialized
                continue
            }
            if let bytes = try replacement(for: wire.bytes, field) {
                result += WireField(wire.number, bytes: bytes).serialized
            }
        }
        return result
    }

    private static func replacement(for bytes: ArraySlice<UInt8>, _ field: MessageType.Field) throws -> [UInt8]? {
        if let inner = field.message { return try hide(in: bytes, inner) }
        guard field.isMap else { return field.isBytes ? nil : Array(HiddenValue.text.utf8) }
        let name: String = key(among: try WireField.all(in: bytes))
        // A sandbox is listed by this annotation, which has its template and its metadata.
        if field.name == "annotations", name == "e2b" { return Array(bytes) }
        return WireField(1, bytes: name.utf8).serialized + WireField(2, bytes: HiddenValue.text.utf8).serialized
    }

    private static func key(among fields: [WireField]) -> String {
        String(decoding: fields.last { $0.number == 1 }?.bytes ?? [], as: UTF8.self)
    }

    /// Nil if it has nothing to hide.
    private static func pruned(_ type: MessageType) -> MessageType? {
        var kept: [MessageType.Field] = []
        for var field in type.fields {
            if let inner = field.message.flatMap({ pruned($0) }) {
                field.kind = .message(inner)
                kept.append(field)
            } else if names.contains("\(type.name).\(field.name)") {
                kept.append(field)
            }
        }
        return kept.isEmpty ? nil : MessageType(name: type.name, fields: kept)
    }
}

/// Passes responses on, without their ``HiddenFields`` unless the caller may read them.
struct HidingWriter<Element: Sendable>: RPCWriterProtocol {
    let base: RPCWriter<Element>
    let method: String
    /// Asked for each response, because only the first request names the tenant.
    let showsValues: @Sendable () -> Bool

    func write(_ element: Element) async throws {
        guard !showsValues(), let shape = try HiddenFields.ofAPI.get().responses[method] else {
            return try await base.write(element)
        }
        guard let message = element as? any SwiftProtobuf.Message,
            let hidden = try Self.hiding(message, shape) as? Element
        else { throw CoveyError(.internalError, "the response of \(method) is not a protobuf message") }
        try await base.write(hidden)
    }

    func write(contentsOf elements: some Sequence<Element>) async throws {
        for element in elements { try await write(element) }
    }

    private static func hiding<Response: SwiftProtobuf.Message>(_ response: Response, _ shape: MessageType) throws
        -> any SwiftProtobuf.Message
    {
        let bytes: [UInt8] = try response.serializedBytes()
        let hidden: [UInt8] = try HiddenFields.hide(in: bytes[...], shape)
        return try Response(serializedBytes: hidden)
    }
}
