internal import CoveyModel

/// `NAME` or `NAME:TAG`, where a build's id is a tag too. Case does not matter.
struct TemplateName: Hashable, Sendable, CustomStringConvertible {
    static let defaultTag = "default"
    private static let imagePrefix = "e2b/"

    let name: String
    let tag: String

    init(_ text: String) throws {
        let parts = text.lowercased().split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        name = String(parts[0])
        tag = parts.count > 1 ? String(parts[1]) : Self.defaultTag
        try Names.check(name, kind: "template")
        try Names.check(tag, kind: "tag")
        try Names.checkImage(image)
    }

    /// Also reads `TENANT/NAME`.
    init(_ text: String, in tenant: String) throws { try self.init(Self.local(text, in: tenant)) }

    /// A name without its team, if that is the tenant. Another team's template is not the tenant's of that name.
    static func local(_ text: String, in tenant: String) -> String {
        let team: String = "\(tenant.lowercased())/"
        return text.lowercased().hasPrefix(team) ? String(text.dropFirst(team.count)) : text
    }

    init?(image: String) {
        guard let parsed = try? Self(String(image.trimmingPrefix(Self.imagePrefix))), parsed.image == image else {
            return nil
        }
        self = parsed
    }

    /// The name of its image.
    var image: String { Self.imagePrefix + description }
    var description: String { "\(name):\(tag)" }

    func tagged(_ tags: [String]) throws -> [TemplateName] {
        guard tags.count <= 32 else { throw CoveyError(.invalid, "a request has at most 32 tags") }
        return try tags.map { try Self("\(name):\($0)") }
    }
}
