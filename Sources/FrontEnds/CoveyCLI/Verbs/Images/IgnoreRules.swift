internal import Glibc

/// Finds paths that a `.dockerignore` certainly excludes, so that they are not read or sent. BuildKit applies the rest.
struct IgnoreRules: Sendable {
    private var rules: [(parts: [String], isException: Bool)] = []

    init(_ text: String) {
        for line in text.split(whereSeparator: \.isNewline) where line.first != "#" {
            var rule = line.drop(while: \.isWhitespace)
            while rule.last?.isWhitespace == true { rule.removeLast() }
            let isException = rule.first == "!"
            if isException { rule = rule.dropFirst().drop(while: \.isWhitespace) }
            let parts = rule.split(separator: "/").filter { $0 != "." }.map(String.init)
            // fnmatch(3) reads these differently.
            let isUncertain = parts.contains {
                $0 == ".." || $0.contains("[") || $0.contains("\\") || $0 != "**" && $0.contains("**")
            }
            if isUncertain, isException { rules.append((["**"], true)) }
            if !isUncertain, !parts.isEmpty { rules.append((parts, isException)) }
        }
    }

    /// Whether a path and all below it are excluded.
    func excludes(_ path: String) -> Bool {
        let names = path.split(separator: "/").map(String.init)[...]
        return rules.last { Self.matches($0.parts[...], names, orBelow: $0.isException) }?.isException == false
    }

    /// Whether a pattern matches the path or one of its parents, or with `orBelow` may match something in it.
    private static func matches(_ pattern: ArraySlice<String>, _ names: ArraySlice<String>, orBelow: Bool) -> Bool {
        guard let part = pattern.first else { return true }
        guard let name = names.first else { return orBelow }
        if part == "**" {
            return matches(pattern.dropFirst(), names, orBelow: orBelow)
                || matches(pattern, names.dropFirst(), orBelow: orBelow)
        }
        // Its ? is one byte, and Docker's one character.
        let isMatch = part.contains("?") && !name.allSatisfy(\.isASCII) ? orBelow : fnmatch(part, name, 0) == 0
        return isMatch && matches(pattern.dropFirst(), names.dropFirst(), orBelow: orBelow)
    }
}
