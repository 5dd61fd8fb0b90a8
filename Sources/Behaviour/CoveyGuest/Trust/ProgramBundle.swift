internal import CoveySystem

/// A PEM file of a program's own CAs, such as certifi's. Covey's are in one marked section, so that they can be taken out
/// again by whoever finds the file.
enum ProgramBundle {
    private static let opening: [UInt8] = Array("\n# Covey's CAs begin here.\n".utf8)
    private static let closing: [UInt8] = Array("# Covey's CAs end here.\n".utf8)

    /// Whether a file is named like one. Only those get a section, and only those are searched for one.
    static func matches(_ path: String) -> Bool {
        [".pem", ".crt", ".cer"].contains { path.utf8.reversed().starts(with: $0.utf8.reversed()) }
    }

    /// Nil if it has no section.
    static func withoutSection(_ bytes: [UInt8]) -> [UInt8]? {
        guard let start = find(opening, in: bytes[...]) else { return nil }
        let end: Int = find(closing, in: bytes[start...]).map { $0 + closing.count } ?? bytes.count
        return Array(bytes[..<start] + bytes[end...])
    }

    /// Makes its section have exactly these. A file without a certificate stays as it is.
    static func settle(_ path: String, _ certificates: [String]) throws(SystemError) {
        let old: [UInt8] = TrustFile.read(path)
        guard find(Array("-----END ".utf8), in: old[...]) != nil else { return }
        let section: [UInt8] = certificates.isEmpty ? [] : opening + Array(certificates.joined().utf8) + closing
        guard let plain = withoutSection(old) else {
            // Its other hard links get it too, as those to a package manager's cache.
            if !section.isEmpty { try TrustFile.write(section, to: path, .append) }
            return
        }
        if section.isEmpty || find(section, in: old[...]) == nil { try TrustFile.replace(path, with: plain + section) }
    }

    private static func find(_ text: [UInt8], in bytes: ArraySlice<UInt8>) -> Int? {
        // Base64 has neither character, so few places are compared.
        guard let key = text.firstIndex(where: { $0 == UInt8(ascii: "#") || $0 == UInt8(ascii: "-") }) else {
            return nil
        }
        var position: Int = bytes.startIndex + key
        while position < bytes.endIndex, let found = PEM.find(text[key], in: bytes[position...]) {
            if bytes[(found - key)...].starts(with: text) { return found - key }
            position = found + 1
        }
        return nil
    }
}
