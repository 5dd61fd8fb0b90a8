/// A header that the egress proxy sets in a VM's HTTPS requests to a host.
package struct HeaderRule: Hashable, Codable, Sendable {
    /// In a value, `${secrets.NAME}` stands for a secret.
    package static let referencePrefix = "${secrets."
    /// The headers that route or frame a request. They never carry a secret.
    package static let reserved: Set = [
        "connection", "content-length", "expect", "host", "te", "trailer", "transfer-encoding", "upgrade",
    ]

    package var host: HostPattern
    package var name: String
    package var value: String

    package init(host: HostPattern, name: String, value: String) {
        self.host = host
        self.name = name
        self.value = value
    }

    /// Whether a text can be sent as a header's value.
    package static func isValue(_ text: String) -> Bool { text.utf8.allSatisfy { $0 >= 32 && $0 != 127 } }

    /// The secrets that its value names.
    package var secrets: [String] {
        var names: [String] = []
        _ = expanded { name in
            names.append(name)
            return ""
        }
        return names
    }

    /// The value with the secrets filled in; nil if `lookUp` lacks one.
    package func expanded(_ lookUp: (String) -> String?) -> String? {
        var result = ""
        var rest = value[...]
        while let first = rest.first {
            guard rest.hasPrefix(Self.referencePrefix), let end = rest.firstIndex(of: "}") else {
                result.append(first)
                rest.removeFirst()
                continue
            }
            guard let text = lookUp(String(rest[..<end].dropFirst(Self.referencePrefix.count))) else { return nil }
            result += text
            rest = rest[end...].dropFirst()
        }
        return result
    }

    func check() throws(CoveyError) {
        let isToken = name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-" || $0 == "_") }
        guard isToken, (1...128).contains(name.utf8.count), !Self.reserved.contains(name.lowercased()) else {
            throw CoveyError(
                .invalid, "a rule cannot set the header \"\(name.prefix(64))\"",
                remedy: "use a name such as Authorization")
        }
        try HiddenValue.refuse(among: [name: value])
        guard value.utf8.count <= 4096, Self.isValue(value) else {
            throw CoveyError(
                .invalid, "the value of header \(name) is not valid", remedy: "use one line of at most 4096 bytes")
        }
    }
}
