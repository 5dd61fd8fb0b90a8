internal import CoveyAPI
internal import CoveyHTTP
internal import CoveyModel
internal import GRPCCore
internal import HTTPTypes
internal import NIOCore
internal import Synchronization

/// `/openapi.json`, which is made from the endpoints when it is first asked for. Source: OpenAPI 3.1.
final class OpenAPIDocument: Sendable {
    private static let problem: PrintedValue = [
        "type": "object", "required": ["status", "title", "detail", "code", "retryable"],
        "properties": [
            "status": ["type": "integer"], "title": ["type": "string"], "detail": ["type": "string"],
            "code": ["type": "string", "enum": .list(ErrorCode.allCases.map { .text($0.rawValue) })],
            "remedy": ["type": "string"], "retryable": ["type": "boolean"],
            "resource": ["$ref": "#/components/schemas/ResourceReference"],
            "causes": ["type": "array", "items": ["type": "string"]],
        ],
    ]

    private let endpoints: [Endpoint]
    private let version: String
    private let made = Mutex<ByteBuffer?>(nil)

    init(_ endpoints: [Endpoint], version: String) { (self.endpoints, self.version) = (endpoints, version) }

    var json: ByteBuffer {
        made.withLock { made in
            let json = made ?? ByteBuffer(string: document(MessageSchemas()).compactJSON + "\n")
            made = json
            return json
        }
    }

    func document(_ schemas: MessageSchemas) -> PrintedValue {
        var paths: PrintedValue = [:]
        for endpoint in endpoints {
            // Paths that differ only in the names of their parameters count as one.
            let path = "/v1/" + endpoint.route.path.split(separator: "/").map { Self.shown($0) }.joined(separator: "/")
            var item = paths[path] ?? [:]
            item[endpoint.route.method.rawValue.lowercased()] = operation(endpoint, schemas)
            paths[path] = item
        }
        var components = schemas.components
        components["Problem"] = Self.problem
        let failure: PrintedValue = [
            "description": "The call failed. With 429 and 503, Retry-After says when to repeat it.",
            "content": [Problem.mediaType: ["schema": ["$ref": "#/components/schemas/Problem"]]],
        ]
        return [
            "openapi": "3.1.0", "info": ["title": "Covey", "version": .text(version)], "servers": [["url": "/"]],
            "security": [["token": []]], "paths": paths,
            "components": [
                "securitySchemes": ["token": ["type": "http", "scheme": "bearer"]], "responses": ["Problem": failure],
                "schemas": components,
            ],
        ]
    }

    private static func shown(_ segment: Substring) -> Substring {
        ["{machine}", "{image}", "{role}", "{tenant}"].contains(segment) ? "{name}" : segment
    }

    private func operation(_ endpoint: Endpoint, _ schemas: MessageSchemas) -> PrintedValue {
        let (route, rpc) = (endpoint.route, endpoint.rpc.descriptor)
        let variant = [.command: "Command", .fileDownload: "File", .fileUpload: "File"][route.form] ?? ""
        let needs = APIServices.rules[rpc.fullyQualifiedMethod]?.permissions ?? []
        let permissions = needs.count > 4 ? "the role cluster-admin" : needs.map(\.description).joined(separator: ", ")
        let description = [
            route.form == .command ? endpoint.request.comment : endpoint.rpc.comment,
            needs.isEmpty ? "" : "Needs \(permissions).",
        ]
        var operation: PrintedValue = [
            "operationId": "\(rpc.service.service)_\(rpc.method)\(variant)", "tags": [.text(rpc.service.service)],
            "description": .text(description.filter { !$0.isEmpty }.joined(separator: " ")),
            "parameters": .list(parameters(endpoint, schemas)),
            "responses": [
                route.form == .socket ? "101" : "200": response(endpoint, schemas),
                "default": ["$ref": "#/components/responses/Problem"],
            ],
        ]
        if let body = endpoint.body, !body.fields.isEmpty {
            operation["requestBody"] = ["content": ["application/json": ["schema": schemas.object(body, .request)]]]
        } else if route.form == .upload || route.form == .fileUpload {
            operation["requestBody"] = ["content": Self.binary]
        }
        return operation
    }

    private static let binary: PrintedValue = [
        "application/octet-stream": ["schema": ["type": "string", "format": "binary"]]
    ]

    private func response(_ endpoint: Endpoint, _ schemas: MessageSchemas) -> PrintedValue {
        var schema: PrintedValue { schemas.reference(to: endpoint.response, .response) }
        var events: PrintedValue { ["x-event-data": schema] }
        let eventText = "Server-sent events. The last is of type end, or of type error with a Problem."
        switch endpoint.route.form {
        case .json, .command, .upload, .fileUpload:
            return ["description": "The result.", "content": ["application/json": ["schema": schema]]]
        case .events: return ["description": .text(eventText), "content": [StreamedResponse.eventType: events]]
        case .logs:
            return [
                "description": "The output as plain text, or as server-sent events if Accept asks for them.",
                "content": ["text/plain": ["schema": ["type": "string"]], StreamedResponse.eventType: events],
            ]
        case .download: return ["description": "The archive.", "content": Self.binary]
        case .fileDownload: return ["description": "The content of the file.", "content": Self.binary]
        case .socket:
            return [
                "description": "A WebSocket. Binary messages carry the bytes, and text messages the rest as JSON.",
                "x-text-message": schema,
            ]
        }
    }

    private func parameters(_ endpoint: Endpoint, _ schemas: MessageSchemas) -> [PrintedValue] {
        func parameter(_ name: String, _ place: String, _ schema: PrintedValue, _ description: String) -> PrintedValue {
            ["name": .text(name), "in": .text(place), "description": .text(description), "schema": schema]
        }
        func query(_ type: MessageType, prefix: String) -> [PrintedValue] {
            type.fields.flatMap { field -> [PrintedValue] in
                if let inner = field.message {
                    return field.isRepeated ? [] : query(inner, prefix: "\(prefix)\(field.name).")
                }
                var schema = schemas.schema(of: field, .request)
                if field.isMap { schema = ["type": "array", "items": ["type": "string", "pattern": "="]] }
                schema["description"] = nil
                let note = field.isMap ? " Each is KEY=VALUE." : ""
                let own =
                    field.name == "tenant" && field.comment.isEmpty ? "Default: the token's tenant." : field.comment
                return [parameter(prefix + field.name, "query", schema, own + note)]
            }
        }
        let text: PrintedValue = ["type": "string"]
        var all = endpoint.pathFields.map { name in
            let shown = String(Self.shown("{\(name)}").dropFirst().dropLast())
            var path = parameter(
                shown, "path", ["type": "string", "minLength": .integer(1)], endpoint.request[name]?.comment ?? "")
            path["required"] = true
            return path
        }
        all += query(endpoint.query, prefix: "")
        all += endpoint.options.map { option in
            switch option {
            case .wait:
                parameter(
                    "wait", "query", ["type": "boolean"], "Returns when the operation has finished, or with its error.")
            case .mode: parameter("mode", "query", text, "The file's permissions in octal. Default: 644.")
            case .fileSize:
                parameter(
                    "fileSize", "query", ["type": "integer", "minimum": .integer(1)],
                    "The kernel's size, if a tar archive of its modules follows it in the body.")
            }
        }
        if endpoint.request["requestId"] != nil {
            all.append(parameter("Idempotency-Key", "header", text, "A repeat with the same key has no second effect."))
        }
        if endpoint.request["expectedRevision"] != nil {
            all.append(parameter("If-Match", "header", text, "An ETag. The call fails with 412 if the VM has changed."))
        }
        return all
    }
}
