internal import CoveyModel
internal import CoveyText

/// Files of ssh's public keys.
enum PublicKeys {
    /// The keys of a file, a line each. Errors: ``ErrorCode/notFound``, ``ErrorCode/invalid`` for a private key.
    static func read(_ path: String) throws(CoveyError) -> [String] {
        let text: String
        do throws(CoveyError) { text = try TextFile(path).text } catch {
            guard error.code == .notFound else { throw error }
            throw CoveyError(
                .notFound, "file \(path) does not exist",
                remedy: "specify a public key file, such as ~/.ssh/id_ed25519.pub")
        }
        let lines = text.split(whereSeparator: \.isNewline).map { String($0) }
        // Of OpenSSH, PEM and PuTTY.
        let isPrivate = lines.contains { $0.hasPrefix("-----BEGIN") || $0.hasPrefix("PuTTY-User-Key-File") }
        guard !isPrivate else {
            throw CoveyError(.invalid, "\(path) is a private key", remedy: "use the public key: \(path).pub")
        }
        let keys = lines.filter { !$0.hasPrefix("#") && $0.contains { !$0.isWhitespace } }
        guard !keys.isEmpty else { throw CoveyError(.invalid, "\(path) contains no key") }
        return keys
    }
}
