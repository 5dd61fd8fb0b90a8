package import CoveyModel
internal import FoundationEssentials

/// A request that an ``APITable`` allows.
package struct APIRequest: Hashable, Sendable {
    package var method: String
    /// The path as the table has it: `/drives/{drive_id}`.
    package var template: String
    /// The values of the names in braces.
    package var parameters: [String: String]
    /// Nil without a body.
    package var body: JSONValue?
}

/// The part of a hypervisor's HTTP API that a driver uses. Everything else is refused.
///
/// A row is a request, `METHOD PATH BODY STATUS:BODY...`, or a field, `Object.field TYPE [required]`. A type is `-` (no
/// body), `string`, `boolean`, `integer`, a range `1..32`, a choice `(A|B)`, a list `[TYPE]`, a map `{TYPE}` or an
/// object's name.
package struct APITable: Sendable {
    private var calls: [(method: String, template: String, body: String, replies: [String])] = []
    private var objects: [String: [String: (type: String, isRequired: Bool)]] = [:]

    /// Errors: ``ErrorCode/corrupt`` for a row of neither form.
    package init(_ text: String) throws(CoveyError) {
        for row in text.split(separator: "\n") where !row.hasPrefix("#") {
            let words = row.split(separator: " ").map(String.init)
            let names = (words.first ?? "").split(separator: ".").map(String.init)
            if names.count == 2, words.count > 1 {
                let isRequired = words.last == "required"
                let type = words.dropFirst().dropLast(isRequired ? 1 : 0).joined(separator: " ")
                objects[names[0], default: [:]][names[1]] = (type, isRequired)
            } else if words.count > 3 {
                calls.append((words[0], words[1], words[2], Array(words[3...])))
            } else {
                throw CoveyError(.corrupt, "neither a request nor a field: \(row)")
            }
        }
    }

    /// Errors: ``ErrorCode/notFound`` for an unknown path, ``ErrorCode/conflict`` for a method that the path lacks,
    /// ``ErrorCode/invalid`` for a wrong body.
    package func check(method: String, path: String, body: [UInt8]) throws(CoveyError) -> APIRequest {
        let matches = calls.compactMap { call in Self.match(call.template, path).map { (call, $0) } }
        guard let first = matches.first else { throw CoveyError(.notFound, "unknown path \(path)") }
        guard let (call, parameters) = matches.first(where: { $0.0.method == method }) else {
            throw CoveyError(.conflict, "there is no \(method) of \(first.0.template)")
        }
        let value = try? JSONDecoder().decode(JSONValue.self, from: Data(body))
        guard value != nil || body.isEmpty else { throw CoveyError(.invalid, "\(path): the body is not JSON") }
        try check(value ?? .null, is: call.body, at: "\(method) \(path): body")
        return APIRequest(method: method, template: call.template, parameters: parameters, body: value)
    }

    /// Checks a successful response; `.null` is no body. Errors: ``ErrorCode/invalid``.
    package func check(status: Int, response: JSONValue, to request: APIRequest) throws(CoveyError) {
        let replies = calls.first { $0.method == request.method && $0.template == request.template }?.replies
        guard let reply = replies?.first(where: { $0.hasPrefix("\(status):") }) else {
            throw CoveyError(.invalid, "\(request.template) never returns \(status)")
        }
        try check(response, is: String(reply.dropFirst(4)), at: "response")
    }

    private func check(_ value: JSONValue, is type: String, at place: String) throws(CoveyError) {
        let inner = String(type.dropFirst().dropLast())
        switch value {
        case .null where type == "-", .string where type == "string", .bool where type == "boolean": return
        case .string(let word) where type.first == "(" && inner.split(separator: "|").contains(word[...]): return
        case .integer(let number) where type == "integer" || Self.range(type)?.contains(number) == true: return
        case .large where type == "integer": return
        case .array(let items) where type.first == "[":
            for (index, item) in items.enumerated() { try check(item, is: inner, at: "\(place)[\(index)]") }
        case .object(let members) where type.first == "{":
            for (name, member) in members { try check(member, is: inner, at: "\(place).\(name)") }
        case .object(let members) where type.first?.isUppercase == true:
            let fields = objects[type] ?? [:]
            for (name, field) in fields where field.isRequired && members[name] == nil {
                throw CoveyError(.invalid, "\(place).\(name) is missing")
            }
            for (name, member) in members {
                guard let field = fields[name] else { throw CoveyError(.invalid, "\(place).\(name) is unknown") }
                try check(member, is: field.type, at: "\(place).\(name)")
            }
        case _: throw CoveyError(.invalid, "\(place) must be \(type == "-" ? "empty" : type)")
        }
    }

    private static func range(_ type: String) -> ClosedRange<Int64>? {
        let ends = type.split(separator: ".", omittingEmptySubsequences: false)
        return ends.count == 3 ? (Int64(ends[0]) ?? .min)...(Int64(ends[2]) ?? .max) : nil
    }

    private static func match(_ template: String, _ path: String) -> [String: String]? {
        let parts = [template, path].map { $0.split(separator: "/", omittingEmptySubsequences: false) }
        guard parts[0].count == parts[1].count else { return nil }
        var parameters: [String: String] = [:]
        for (expected, part) in zip(parts[0], parts[1]) where expected != part {
            guard expected.hasPrefix("{"), !part.isEmpty else { return nil }
            parameters[String(expected.dropFirst().dropLast())] = String(part)
        }
        return parameters
    }
}
