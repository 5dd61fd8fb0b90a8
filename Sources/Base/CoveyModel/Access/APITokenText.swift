/// An API token as people copy it: `cvy1.ID.SECRET.CA-HASH`, in hexadecimal.
package struct APITokenText: Hashable, Sendable {
    /// How it begins.
    package static let prefix = "cvy1."

    /// The public part.
    package let id: String
    /// The part that is stored only as a hash.
    package let secret: String
    /// The SHA-256 of the API's CA certificate, by which a client recognises the server.
    package let caHash: String

    /// A new token.
    package init(caHash: String) {
        func random(_ count: Int) -> String { (0..<count).map { _ in UInt8.random(in: .min ... .max) }.hexadecimal }
        (id, secret, self.caHash) = (random(8), random(20), caHash)
    }

    /// Errors: ``ErrorCode/unauthenticated``, without the text.
    package init(_ text: String) throws(CoveyError) {
        let parts = text.split(separator: ".", maxSplits: 4, omittingEmptySubsequences: false).dropFirst()
            .map(String.init)
        guard text.hasPrefix(Self.prefix), parts.map(\.utf8.count) == [16, 40, 64],
            parts.joined().utf8.allSatisfy("0123456789abcdef".utf8.contains)
        else {
            throw CoveyError(
                .unauthenticated, "the token is incomplete or damaged",
                remedy: "copy all that covey token create -q prints")
        }
        (id, secret, caHash) = (parts[0], parts[1], parts[2])
    }

    /// The whole token, with its secret.
    package var text: String { Self.prefix + [id, secret, caHash].joined(separator: ".") }

    /// The same token in the form that E2B's clients require.
    package var e2bKey: String { "e2b_" + id + secret + caHash }

    /// Reads either form.
    package init(e2bKey key: String) throws(CoveyError) {
        let digits = key.dropFirst(4)
        let parts = [digits.prefix(16), digits.dropFirst(16).prefix(40), digits.dropFirst(56)]
        try self.init(key.hasPrefix("e2b_") ? Self.prefix + parts.joined(separator: ".") : key)
    }
}
