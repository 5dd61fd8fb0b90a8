package import CoveyModel
internal import Crypto

/// The API's CA, in PEM form. It signs the servers' certificates and nothing else.
package struct APIAuthority: Hashable, Codable, Sendable {
    /// Its certificate.
    package var certificate: String
    /// Its private key.
    package var key: String
    /// A second certificate for the same key, if the first lacks key identifiers. Tokens carry the hash of the first.
    package var reissued: String?

    /// Puts the parts together.
    package init(certificate: String, key: String) { (self.certificate, self.key) = (certificate, key) }

    static let format = RecordFormat<APIAuthority>("access.ca")
}

/// A token with the hash of its secret.
struct TokenRecord: Codable, Sendable {
    var token: APIToken
    /// Nil for a certificate.
    var digest: String?

    static let format = RecordFormat<TokenRecord>("access.token")

    /// A secret has 160 random bits, so a fast hash is enough.
    static func digest(_ secret: String) -> String { SHA256.hash(data: Array(secret.utf8)).hexadecimal }
}

/// All roles, tokens and grants at one revision. What cannot be read grants nothing.
package struct AccessState: Sendable {
    static let roleFormat = RecordFormat<Role>("access.role")
    static let grantFormat = RecordFormat<RoleGrant>("access.grant")

    /// Changes with every change.
    package private(set) var version = Revision.zero
    /// Nil until the API has been served or a token has been created.
    package private(set) var authority: APIAuthority?
    /// The built-in roles, and then the others.
    package private(set) var roles = Role.builtIn
    /// The grants to users and groups.
    package private(set) var grants: [RoleGrant] = []
    /// By the token's id, or by the hash of its certificate.
    private var records: [String: TokenRecord] = [:]
    private var resolved: [[String?]: Set<Permission>] = [:]

    init(_ entries: [StoreEntry]) {
        for entry in entries {
            if entry.key == KeySpace.accessVersion { version = entry.modRevision }
            if entry.key == KeySpace.accessCA { authority = try? APIAuthority.format.decode(entry.value) }
            switch entry.key.text.split(separator: "/").dropFirst(3).first {
            case "role": roles += (try? Self.roleFormat.decode(entry.value)).map { [$0] } ?? []
            case "grant": grants += (try? Self.grantFormat.decode(entry.value)).map { [$0] } ?? []
            case "token":
                guard let record = try? TokenRecord.format.decode(entry.value) else { continue }
                records[record.token.spec.certificate ?? record.token.metadata.id ?? ""] = record
            case _: break
            }
        }
        for role in roles { resolved[[role.metadata.tenant, role.metadata.name]] = role.permissions }
    }

    /// All tokens, also those that have expired.
    package var tokens: [APIToken] { records.values.map(\.token) }

    /// The token that has this secret.
    package func token(_ text: APITokenText) -> APIToken? {
        records[text.id].flatMap { $0.digest == TokenRecord.digest(text.secret) ? $0.token : nil }
    }

    /// The token of a client certificate.
    package func token(certificate hash: String) -> APIToken? {
        records[hash].flatMap { $0.token.spec.certificate == hash ? $0.token : nil }
    }

    /// The role that a name means in a tenant: its own, or else one for all tenants.
    package func role(_ name: String, in tenant: String?) -> Role? {
        let named = roles.filter { $0.metadata.name == name }
        return named.first { $0.metadata.tenant == tenant } ?? named.first { $0.metadata.tenant == nil }
    }

    /// What that role allows.
    package func permissions(of name: String, in tenant: String?) -> Set<Permission> {
        resolved[[tenant, name]] ?? resolved[[nil, name]] ?? []
    }

    /// The grants of a role, also those that tokens are.
    package func holders(of role: Role) -> [RoleGrant] {
        let all = grants + tokens.map { RoleGrant(subject: $0.subject, role: $0.spec.role, tenant: $0.metadata.tenant) }
        return all.filter {
            $0.role == role.metadata.name && self.role($0.role, in: $0.tenant)?.metadata == role.metadata
        }
        .sorted { ($0.tenant ?? "", $0.subject) < ($1.tenant ?? "", $1.subject) }
    }

    /// The token with this id, unless it is a client certificate.
    package func token(id: String) -> APIToken? { records[id].flatMap { $0.digest == nil ? nil : $0.token } }

    /// An HMAC whose key is the digest of a token's secret.
    package func signature(of text: String, by tokenID: String) -> String? {
        records[tokenID]?.digest.map {
            HMAC<SHA256>.authenticationCode(for: Array(text.utf8), using: SymmetricKey(data: Array($0.utf8)))
                .hexadecimal
        }
    }
}
