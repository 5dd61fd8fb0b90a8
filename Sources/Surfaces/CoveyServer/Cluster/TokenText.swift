internal import CoveyModel
internal import Crypto
internal import FoundationEssentials

/// A join token as people copy it: `covey1.ID.SECRET.CA-HASH.VOTERS`, of characters that no shell interprets.
struct TokenText: CustomStringConvertible {
    private static let prefix = "covey1"

    let id: String
    let secret: String
    let caHash: String
    /// The voters' addresses when it was created.
    let voters: [String]

    /// A new token.
    init(ca: String, voters: [NodeAddress]) {
        func random(_ count: Int) -> String { (0..<count).map { _ in UInt8.random(in: .min ... .max) }.hexadecimal }
        (id, secret, caHash) = (random(4), random(16), Self.hash(of: ca))
        self.voters = voters.map(\.description)
    }

    /// Errors: ``ErrorCode/invalid``, without the text.
    init(_ text: String) throws(CoveyError) {
        let parts = text.filter { !$0.isWhitespace }.split(separator: ".").map(String.init)
        let encoded = (parts.last ?? "").map { $0 == "-" ? "+" : $0 == "_" ? "/" : $0 }
        let padded = String(encoded) + String(repeating: "=", count: (4 - encoded.count % 4) % 4)
        guard parts.count == 5, parts[0] == Self.prefix, parts[3].count == 64,
            let addresses = Data(base64Encoded: padded)
        else {
            throw CoveyError(
                .invalid, "the join token is incomplete or damaged",
                remedy: "copy all that covey cluster token create -q prints")
        }
        (id, secret, caHash) = (parts[1], parts[2], parts[3])
        voters = String(decoding: addresses, as: UTF8.self).split(separator: ",").map(String.init)
    }

    var description: String {
        let encoded = Data(voters.joined(separator: ",").utf8).base64EncodedString().filter { $0 != "=" }
        return [Self.prefix, id, secret, caHash, String(encoded.map { $0 == "+" ? "-" : $0 == "/" ? "_" : $0 })]
            .joined(separator: ".")
    }

    static func hash(of ca: String) -> String { SHA256.hash(data: Array(ca.utf8)).hexadecimal }
}
