internal import CoveyHTTP
internal import CoveyModel
internal import Glibc

/// The `filters` parameter. An unknown filter is refused, because ignoring it would select too much.
struct Filters: Sendable {
    private var values: [String: [String]] = [:]
    private var until: Timestamp?

    init(_ text: String?, known: [String]) throws {
        let fields = try Fields(json: Array((text ?? "").utf8))
        for (name, value) in fields.given {
            guard known.contains(name) else {
                throw CoveyError(.invalid, "invalid filter '\(name)'", remedy: "use \(known.joined(separator: ", "))")
            }
            values[name] = try value.members.isEmpty ? fields.texts(name) : fields.keys(name)
        }
        until = try values["until"]?.map(Timestamp.init(docker:)).min()
    }

    /// Whether the filter is absent, or one of its values matches.
    func allows(_ name: String, _ matches: (String) -> Bool) -> Bool { values[name]?.contains(where: matches) ?? true }

    func allows(_ name: String, _ value: String) -> Bool { allows(name) { $0 == value } }

    func has(_ name: String) -> Bool { values[name] != nil }

    func flag(_ name: String) throws -> Bool? {
        guard let text = values[name]?.first else { return nil }
        guard let flag = ["true": true, "1": true, "false": false, "0": false][text.lowercased()] else {
            throw CoveyError(.invalid, "invalid filter '\(name)=\(text)'", remedy: "use true or false")
        }
        return flag
    }

    /// `label`, `label!` and `until`.
    func allows(labels: [String: String], created: Timestamp) -> Bool {
        func has(_ filter: String) -> Bool {
            let (key, value) = filter.halves("=")
            return labels[key] != nil && (value == nil || labels[key] == value)
        }
        return values["label"]?.allSatisfy(has) != false && values["label!"]?.contains(where: has) != true
            && until.map { created < $0 } != false
    }

    /// `name`: a part of the name, with `^`, `$`, `|`, `.`, `.*` and `[a-z]`. A full regular expression could take unbounded time.
    func allows(name: String) throws -> Bool {
        try values["name"]?.flatMap { $0.split(separator: "|") }.contains { pattern in
            let glob = String(pattern).replacing("/?", with: "").trimmingPrefix("^").trimmingPrefix("/").filter {
                $0 != "$"
            }
            .split(separator: "\\.", omittingEmptySubsequences: false).map {
                $0.replacing(".*", with: "*").replacing(".", with: "?")
            }.joined(separator: ".")
            guard !pattern.contains(where: "()+{".contains) else {
                throw CoveyError.refusing("the name filter \(pattern)", "use only ^ $ | . .* and [a-z]")
            }
            return fnmatch(
                ("^/".contains(pattern.prefix(1)) ? "" : "*") + glob + (pattern.last == "$" ? "" : "*"), name, 0) == 0
        } ?? true
    }
}
