/// The requests that an egress rule of the form `[METHOD|… ]https://HOST[:PORT][/PATH]` allows.
package struct HTTPScope: Hashable, Sendable {
    package let isTLS: Bool
    /// Empty is every method.
    package let methods: [String]
    /// An exact path, or a prefix and `*`. Empty is every path.
    package let path: String

    fileprivate var defaultPort: UInt16 { isTLS ? 443 : 80 }

    /// - Parameter target: A path, with or without a query.
    package func allows(method: String, target: String) -> Bool {
        guard methods.isEmpty || methods.contains(method) else { return false }
        if path.isEmpty { return true }
        let asked = Array(target.utf8.prefix { $0 != UInt8(ascii: "?") })
        guard path.hasSuffix("*") else { return Self.decoded(asked) == Self.decoded(path.utf8) }
        return Self.decoded(asked).starts(with: Self.decoded(path.utf8.dropLast())) && !Self.mayAscend(asked)
    }

    /// Clients differ in what they escape: npm asks for `/@acme%2ftool`.
    private static func decoded(_ path: some Collection<UInt8>) -> [UInt8] {
        var rest = Array(path)[...]
        var decoded: [UInt8] = []
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "%"), rest.count >= 2, rest.prefix(2).allSatisfy({ $0 >= UInt8(ascii: "0") }),
                let value = UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16)
            {
                decoded.append(value)
                rest = rest.dropFirst(2)
            } else {
                decoded.append(byte)
            }
        }
        return decoded
    }

    /// Whether some server could find a `..` segment in a path, however often it decodes it.
    private static func mayAscend(_ path: [UInt8]) -> Bool {
        var decoded: [UInt8] = []
        for byte in path {
            decoded.append(byte)
            while decoded.dropLast(2).last == UInt8(ascii: "%"),
                let value = UInt8(String(decoding: decoded.suffix(2), as: UTF8.self), radix: 16)
            {
                decoded.removeLast(3)
                decoded.append(value)
            }
        }
        return decoded.filter { $0 > 32 }.split { "/\\".utf8.contains($0) }.contains { $0.starts(with: "..".utf8) }
    }

    func text(host: String, port: UInt16?) -> String {
        let verbs = methods.isEmpty ? "" : methods.joined(separator: "|") + " "
        let suffix = port.flatMap { $0 == defaultPort ? nil : ":\($0)" } ?? ""
        return "\(verbs)\(isTLS ? "https" : "http")://\(host)\(suffix)\(path)"
    }
}

extension EgressRule {
    /// Reads a rule with an ``HTTPScope``. Nil for anything else.
    static func withScope(_ text: String) -> EgressRule? {
        let words = text.split(separator: " ")
        guard words.count <= 2, text.utf8.count <= 1024, let url = words.last,
            let scheme = ["https://", "http://"].first(where: { url.hasPrefix($0) })
        else { return nil }
        let methods = words.dropLast().flatMap { $0.split(separator: "|", omittingEmptySubsequences: false) }.map {
            $0.uppercased()
        }
        let authority = url.dropFirst(scheme.count).prefix { $0 != "/" }
        let path = url[authority.endIndex...]
        guard var rule = EgressRule(String(authority)), rule.isByName, rule.ports?.count ?? 1 == 1,
            methods.allSatisfy({ !$0.isEmpty && $0.allSatisfy { $0.isASCII && $0.isLetter } }),
            path.utf8.allSatisfy({ $0 > 32 && $0 < 127 && !",?#".utf8.contains($0) }),
            !path.utf8.dropLast().contains(UInt8(ascii: "*"))
        else { return nil }
        let scope = HTTPScope(isTLS: scheme == "https://", methods: methods, path: String(path))
        rule.http = scope
        rule.ports = rule.ports ?? scope.defaultPort...scope.defaultPort
        rule.transport = .tcp
        return rule
    }
}
