internal import CDescriptors
internal import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

/// The methods and message types of `covey.v1`, with their comments.
struct APITypes {
    struct Method: Sendable {
        let descriptor: MethodDescriptor
        let input: MessageType
        let output: MessageType
        let comment: String

        var streamsInput: Bool { descriptor.type == .clientStreaming || descriptor.type == .bidirectionalStreaming }
    }

    private typealias Comments = [[Int32]: String]
    private static let package = ".covey.v1."

    private var messages: [String: (proto: Google_Protobuf_DescriptorProto, path: [Int32], comments: Comments)] = [:]
    private var enumerations: [String: Google_Protobuf_EnumDescriptorProto] = [:]
    private var methods: [String: (proto: Google_Protobuf_MethodDescriptorProto, comment: String)] = [:]

    /// Source: descriptor.proto, whose field numbers make up the paths of comments.
    init() throws {
        // The bytes are a constant of the program.
        let bytes = [UInt8](UnsafeBufferPointer(start: covey_documented_api, count: covey_documented_api_size))
        for file in try Google_Protobuf_FileDescriptorSet(serializedBytes: bytes).file {
            var comments = Comments()
            for location in file.sourceCodeInfo.location where location.hasLeadingComments {
                comments[location.path] = location.leadingComments.split(whereSeparator: \.isWhitespace)
                    .joined(separator: " ")
            }
            for (index, message) in file.messageType.enumerated() {
                add(message, scope: "", path: [4, Int32(index)], comments)
            }
            for enumeration in file.enumType { enumerations[enumeration.name] = enumeration }
            for (outer, service) in file.service.enumerated() {
                for (inner, method) in service.method.enumerated() {
                    let comment = comments[[6, Int32(outer), 2, Int32(inner)]] ?? ""
                    methods["\(service.name)/\(method.name)"] = (method, comment)
                }
            }
        }
    }

    /// - Parameter name: Such as `Images/Get`.
    func method(_ name: String) throws(CoveyError) -> Method {
        guard let (proto, comment) = methods[name] else { throw CoveyError(.internalError, "unknown method \(name)") }
        let type: MethodDescriptor.RPCType =
            proto.clientStreaming
            ? (proto.serverStreaming ? .bidirectionalStreaming : .clientStreaming)
            : (proto.serverStreaming ? .serverStreaming : .unary)
        return Method(
            descriptor: MethodDescriptor(
                fullyQualifiedService: "covey.v1.\(name.prefix { $0 != "/" })", method: proto.name, type: type),
            input: try message(proto.inputType), output: try message(proto.outputType), comment: comment)
    }

    /// No message contains itself, so a type is a finite tree.
    func message(_ fullName: String) throws(CoveyError) -> MessageType {
        let name = String(fullName.trimmingPrefix(Self.package))
        guard let (proto, path, comments) = messages[name] else {
            throw CoveyError(.internalError, "unknown message type \(name)")
        }
        var type = MessageType(name: name, fields: [], comment: comments[path] ?? "")
        for (index, declared) in proto.field.enumerated() {
            var field = MessageType.Field(
                name: declared.jsonName, number: Int(declared.number), kind: try kind(of: declared),
                comment: comments[path + [2, Int32(index)]] ?? "")
            field.isRepeated = declared.label == .repeated && !field.isMap
            field.isOptional = declared.hasOneofIndex || declared.type == .message && declared.label != .repeated
            field.choice = declared.hasOneofIndex && !declared.proto3Optional ? declared.oneofIndex : nil
            type.fields.append(field)
        }
        return type
    }

    private mutating func add(
        _ message: Google_Protobuf_DescriptorProto, scope: String, path: [Int32], _ comments: Comments
    ) {
        let name = scope + message.name
        messages[name] = (message, path, comments)
        for enumeration in message.enumType { enumerations["\(name).\(enumeration.name)"] = enumeration }
        for (index, inner) in message.nestedType.enumerated() {
            add(inner, scope: name + ".", path: path + [3, Int32(index)], comments)
        }
    }

    private func kind(of field: Google_Protobuf_FieldDescriptorProto) throws(CoveyError) -> MessageType.Kind {
        let name = String(field.typeName.trimmingPrefix(Self.package))
        switch field.type {
        case .string: return .string
        case .bytes: return .bytes
        case .bool: return .bool
        case .double: return .double
        case .int32: return .integer(Int64(Int32.min)...Int64(Int32.max))
        case .uint32: return .integer(0...Int64(UInt32.max))
        case .int64: return .integer(.min ... .max)
        case .uint64: return .integer(0 ... .max)
        case .enum:
            let values = enumerations[name]?.value ?? []
            let prefix = (values.first?.name.count ?? 0) - "UNSPECIFIED".count
            return .enumeration(
                values.dropFirst().map { ($0.name.dropFirst(prefix).lowercased().replacing("_", with: "-"), $0.number) }
            )
        case .message where name == ".google.protobuf.Timestamp": return .timestamp
        case .message where name == ".google.protobuf.Duration": return .duration
        case .message:
            let type = try message(name)
            return messages[name]?.proto.options.mapEntry == true ? .map(type.fields[1].kind) : .message(type)
        case .float, .fixed32, .fixed64, .sfixed32, .sfixed64, .sint32, .sint64, .group:
            throw CoveyError(.internalError, "the HTTP API cannot carry the type of field \(field.name)")
        }
    }
}
