internal import CoveyHTTP
internal import CoveyModel

extension StackNames {
    /// The annotations of a container's copy. They name its bind volumes, which its spec has only as directories.
    func annotations(_ old: [String: String]?) throws -> [String: String]? {
        guard isCopy else { return old }
        return try old?.mapValues { (text: String) throws -> String in
            guard var fields = JSONValue(bytes: text.utf8)?.members, let bound = fields["BoundVolumes"]?.members else {
                return text
            }
            fields["BoundVolumes"] = .object(bound.compactMapValues(\.text).mapValues { JSONValue.string(volume($0)) })
            return try JSONValue.object(fields).encoded()
        }
    }
}
