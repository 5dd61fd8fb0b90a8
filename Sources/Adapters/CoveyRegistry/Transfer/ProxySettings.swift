internal import CoveyModel
internal import FoundationEssentials
internal import Glibc

/// Chooses a proxy for each server from `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`, or their lower-case forms.
package struct ProxySettings: Hashable, Sendable {
    private let https: String?
    private let http: String?
    private let exceptions: [String]

    /// The settings of this process.
    package static var environment: ProxySettings {
        ProxySettings { name in getenv(name).map { String(cString: $0) } }
    }

    /// Reads the variables through `lookup`. Upper case wins, and an empty value counts as unset.
    init(_ lookup: (String) -> String?) {
        let values = ["HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY"].map { name in
            [lookup(name), lookup(name.lowercased())].compactMap { $0 }.first { !$0.isEmpty }
        }
        https = values[0]
        http = values[1]
        exceptions = (values[2] ?? "").split { $0 == "," || $0.isWhitespace }.map { $0.lowercased() }
    }

    /// The proxy for a server; nil to connect directly. Errors: ``ErrorCode/invalid`` for an unusable value.
    func proxy(for origin: HTTPOrigin) throws(CoveyError) -> ProxyServer? {
        let (variable, value) = origin.scheme == "https" ? ("HTTPS_PROXY", https) : ("HTTP_PROXY", http)
        let direct = ["localhost", "127.0.0.0/8", "::1"] + exceptions
        guard let value, !direct.contains(where: { Self.matches($0, origin) }) else { return nil }
        return try ProxyServer(value, variable: variable)
    }

    private static func matches(_ exception: String, _ origin: HTTPOrigin) -> Bool {
        if exception == "*" { return true }
        let address = IPAddress(origin.host.filter { $0 != "[" && $0 != "]" })
        if exception.contains("/") {
            let parts = exception.split(separator: "/")
            guard let address, parts.count == 2, let base = IPAddress(String(parts[0])), let length = Int(parts[1])
            else { return false }
            return AddressBlock(base, length: length)?.contains(address) ?? false
        }
        var name = exception
        let port = ":\(origin.port)"
        if IPAddress(name) == nil, name.hasSuffix(port) { name.removeLast(port.count) }
        if let address { return IPAddress(name.filter { $0 != "[" && $0 != "]" }) == address }
        if name.hasPrefix("*.") { name.removeFirst() }
        if name.hasPrefix(".") { return origin.host.hasSuffix(name) }
        return origin.host == name || origin.host.hasSuffix(".\(name)")
    }
}
