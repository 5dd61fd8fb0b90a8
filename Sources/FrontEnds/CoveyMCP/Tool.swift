internal import CoveyHTTP
internal import CoveyModel

/// A tool that a model can call.
struct Tool: Sendable {
    struct Parameter: Sendable {
        let name: String
        let about: String
        var type = "string"
        var isRequired = true
    }

    let name: String
    let about: String
    let parameters: [Parameter]
    let run: @Sendable (Sandboxes, Fields) async throws -> JSONValue

    var json: JSONValue {
        let properties = parameters.reduce(into: [String: JSONValue]()) {
            $0[$1.name] = .fields(["type": $1.type, "description": $1.about])
        }
        let schema = JSONValue.fields([
            "type": "object", "properties": properties, "required": parameters.filter(\.isRequired).map(\.name),
            "additionalProperties": false,
        ])
        return .fields(["name": name, "description": about, "inputSchema": schema])
    }

    func check(_ arguments: Fields) throws {
        let names = parameters.map(\.name)
        if let other = arguments.members.keys.filter({ !names.contains($0) }).min() {
            throw CoveyError(.invalid, "\(name) has no parameter \(other.prefix(100))", remedy: "use \(names)")
        }
        if let missing = parameters.first(where: { $0.isRequired && arguments.members[$0.name] == nil }) {
            throw CoveyError(.invalid, "\(name) needs the parameter \(missing.name)")
        }
    }
}
