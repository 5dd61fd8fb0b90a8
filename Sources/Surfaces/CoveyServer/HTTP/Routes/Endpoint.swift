internal import CoveyModel
internal import GRPCCore
internal import HTTPTypes

/// A route with its message types: says where in an HTTP request each field of the RPC's request goes.
struct Endpoint: Sendable {
    /// A query parameter that is not a field of the request.
    enum Option: String, Sendable {
        case wait, mode, fileSize
    }

    let route: Route
    let rpc: APITypes.Method
    /// The type that the caller fills in. For a stream of requests that is its first message's content.
    let request: MessageType
    /// What the caller gets, once or per event.
    let response: MessageType
    /// The fields in the path, in order.
    let pathFields: [String]
    let query: MessageType
    /// Nil if the body is not JSON.
    let body: MessageType?
    let options: [Option]
    private let segments: [String]

    static func all(_ types: APITypes) throws -> [Endpoint] { try APIServices.routes.map { try Endpoint($0, types) } }

    private init(_ route: Route, _ types: APITypes) throws {
        (self.route, rpc) = (route, try types.method(route.rpc))
        let start = (rpc.streamsInput ? rpc.input.fields.first?.message : nil) ?? rpc.input
        request = route.form == .command ? try types.message("RunCommandRequest") : start
        response =
            switch route.form {
            case .command: try types.message("RunCommandResponse")
            case .logs: try types.message("LogText")
            case .upload where rpc.descriptor.type != .clientStreaming, .fileUpload:
                MessageType(
                    name: "UploadResponse",
                    fields: [.init(name: "items", number: 1, kind: .message(rpc.output), isRepeated: true)])
            case .json, .events, .download, .upload, .fileDownload, .socket: rpc.output
            }
        segments = route.path.split(separator: "/").map(String.init)
        pathFields = segments.filter { $0.hasPrefix("{") }.map { String($0.dropFirst().dropLast()) }
        let isFile = route.form == .fileUpload || route.form == .fileDownload
        let free = request.without(
            pathFields + ["requestId", "expectedRevision"] + (isFile ? ["plainArchive", "followLink", "exact"] : []))
        let hasJSON = [.post, .put, .patch].contains(route.method) && ![.upload, .fileUpload].contains(route.form)
        body = hasJSON ? free.without(["tenant"]) : nil
        query = free.without(body?.fields.map(\.name) ?? [])
        let hasOperation =
            response["operation"] != nil || response["mutation"] != nil || route.method == .post && response.isOperation
        options =
            (hasOperation ? [.wait] : []) + (route.form == .fileUpload ? [.mode] : [])
            + (rpc.input["modules"] == nil ? [] : [.fileSize])
    }

    /// Whether a path below `/v1` is this one's.
    func matches(_ path: ArraySlice<String>) -> Bool {
        path.count == segments.count
            && zip(segments, path).allSatisfy { $0.utf8.first == UInt8(ascii: "{") ? !$1.isEmpty : $0 == $1 }
    }

    /// The values of ``pathFields`` in a path that matches.
    func values(in path: ArraySlice<String>) -> [String] {
        zip(segments, path).filter { $0.0.utf8.first == UInt8(ascii: "{") }.map(\.1)
    }
}

extension MessageType {
    var isOperation: Bool { name == "Operation" }
}
