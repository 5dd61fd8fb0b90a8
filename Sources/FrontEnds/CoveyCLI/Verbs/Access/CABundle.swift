internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials

/// A file of CA certificates for other programs' HTTPS clients.
enum CABundle {
    /// What OpenSSL, Python's requests and Node read.
    static let variables = ["SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "NODE_EXTRA_CA_CERTS"]
    private static let system = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"]

    /// Writes the CAs that are trusted now and one more, and returns the absolute path. Blocks.
    static func write(adding authority: String, to path: String) throws -> String {
        func read(_ path: String) throws -> String {
            String(decoding: try readFile(path, limit: 16 << 20), as: UTF8.self)
        }
        let current = (variables.prefix(2).compactMap { ProcessEnvironment[$0] } + system).first { fileExists($0) }
        // An existing file keeps its content.
        let existing = fileExists(path) ? try read(path) : ""
        let trusted = try existing.isEmpty ? current.map(read) ?? "" : existing
        guard trusted.isEmpty || trusted.contains("BEGIN CERTIFICATE") && !trusted.contains("PRIVATE KEY") else {
            throw CoveyError(.invalid, "\(path) is not a file of CA certificates", remedy: "name a new file")
        }
        let text = trusted.contains(authority) ? trusted : "\(trusted)\n\(authority)\n"
        try writeFileAtomically(path, Array(text.utf8), mode: 0o644)
        return URL(filePath: path).absoluteURL.path
    }
}
