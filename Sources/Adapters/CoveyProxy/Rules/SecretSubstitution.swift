internal import CoveyModel
internal import CoveyNetwork
internal import FoundationEssentials
internal import Glibc
internal import NIOHTTP1

/// Puts secrets into the headers of one request, and takes them out of the headers of its response.
struct SecretSubstitution {
    /// A shorter value could be part of any header by chance.
    private static let shortestHidden = 8

    /// Servers quote other headers in their errors, such as an API version that they do not know.
    private static let credentialWords = ["auth", "cookie", "credential", "key", "password", "secret", "token"]

    private let route: Route
    private let server: String?
    private var sent: Set<String> = []
    private var problems: Set<String> = []
    /// What the server got, and what the guest may see in its place.
    private var hidden: [String: String] = [:]

    /// - Parameter server: Its verified name. Nil gets no secret.
    init(_ route: Route, server: String?) {
        self.route = route
        self.server = server
    }

    static func unreplaced(_ reason: String) -> String { "a secret's placeholder was not replaced: \(reason)" }

    /// For the log.
    var detail: String? {
        let parts = sent.sorted().map { "sent secret \($0)" } + problems.sorted()
        return parts.isEmpty ? nil : parts.joined(separator: "; ")
    }

    mutating func apply(to headers: inout HTTPHeaders, target: String) {
        if target.offset(of: Secret.placeholderPrefix) != nil { problems.insert(Self.unreplaced("it is in the URL")) }
        headers = HTTPHeaders(headers.map { ($0, rewritten($0, $1)) })
        for rule in route.machine.headers where covers(rule.host) {
            let secrets = route.machine.secrets.filter {
                $0.value.hosts.isEmpty || $0.value.hosts.contains(where: covers)
            }
            guard let value = rule.expanded({ secrets[$0]?.value.text }), HeaderRule.isValue(value) else {
                problems.insert("header \(rule.name) not set: a secret is missing or not for this host")
                continue
            }
            headers.replaceOrAdd(name: rule.name, value: value)
            for name in rule.secrets { noteSent(name) }
        }
    }

    func hide(in headers: inout HTTPHeaders) {
        for (secret, standIn) in hidden where headers.contains(where: { $0.value.offset(of: secret) != nil }) {
            headers = HTTPHeaders(headers.map { ($0, $1.replacingBytes(secret, with: standIn)) })
        }
    }

    /// Whether the VM has lost a secret that was sent. A new value does not count.
    func isRevoked(on route: Route) -> Bool {
        !sent.allSatisfy {
            route.machine.secrets[$0].map { $0.hosts.isEmpty || $0.hosts.contains(where: covers) } ?? false
        }
    }

    private func covers(_ host: HostPattern) -> Bool { server.map { host.covers($0, port: route.port) } ?? false }

    private mutating func rewritten(_ name: String, _ value: String) -> String {
        if value.offset(of: Secret.placeholderPrefix) != nil {
            let header = name.lowercased()
            if Self.credentialWords.contains(where: { header.offset(of: $0) != nil }),
                header.offset(of: "idempotency") == nil
            {
                return substituted(value)
            }
            problems.insert(Self.unreplaced("its header is not for credentials"))
            return value
        }
        // git and `curl --user` send a token as the password of Basic authentication.
        guard value.utf8.lazy.map({ $0 | 32 }).starts(with: "basic ".utf8), name.lowercased() == "authorization",
            case let encoded = String(value.dropFirst(6)),
            let credentials = Data(base64Encoded: encoded).flatMap({ String(validating: $0, as: UTF8.self) }),
            credentials.offset(of: Secret.placeholderPrefix) != nil
        else { return value }
        let replaced = Data(substituted(credentials).utf8).base64EncodedString()
        hidden[replaced] = encoded
        return "Basic " + replaced
    }

    private mutating func substituted(_ text: String) -> String {
        var result = text
        for (name, secret) in route.machine.secrets where secret.hosts.contains(where: covers) {
            let placeholder = Secret.placeholder(for: name)
            // The limits keep a guest from multiplying the size of a request.
            guard text.offset(of: placeholder) != nil, result.utf8.count < Secret.largestValue else { continue }
            result = result.replacingBytes(placeholder, with: secret.value.text, limit: 2)
            noteSent(name)
        }
        if result.offset(of: Secret.placeholderPrefix) != nil {
            let reason =
                server == nil ? "plain HTTP and TRACE get no secret" : "the VM has no such secret for this host"
            problems.insert(Self.unreplaced(reason))
        }
        return result
    }

    private mutating func noteSent(_ name: String) {
        sent.insert(name)
        guard let value = route.machine.secrets[name]?.value.text, value.utf8.count >= Self.shortestHidden else {
            return
        }
        hidden[value] = Secret.placeholder(for: name)
    }
}

// The standard library compares characters, so it misses a match that a combining mark follows.
extension String {
    fileprivate func offset(of part: String) -> Int? {
        withCString { start in strstr(start, part).map { UnsafePointer($0) - start } }
    }

    fileprivate func replacingBytes(_ old: String, with new: String, limit: Int = .max) -> String {
        var result = ""
        var rest = self
        for _ in 0..<limit {
            guard let offset = rest.offset(of: old) else { break }
            result += String(decoding: rest.utf8.prefix(offset), as: UTF8.self) + new
            rest = String(decoding: rest.utf8.dropFirst(offset + old.utf8.count), as: UTF8.self)
        }
        return result + rest
    }
}
