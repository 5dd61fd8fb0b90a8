internal import CoveyGuestProtocol
internal import CoveyModel
internal import Glibc

/// Finds certificates in PEM files. It works on bytes, because a bundle has 200 KB and is read while a VM starts.
enum PEM {
    static let namePrefix = "covey-"

    private static let markers = ["CERTIFICATE", "TRUSTED CERTIFICATE", "X509 CERTIFICATE"].flatMap { label in
        [
            (text: Array("-----BEGIN \(label)-----".utf8), isEnd: false),
            (text: Array("-----END \(label)-----".utf8), isEnd: true),
        ]
    }

    /// Each has its borders, a final newline and no carriage returns. Keys and other blocks are left out.
    static func certificates(in bytes: [UInt8]) -> [String] { ranges(in: bytes).map { text(bytes[$0]) } }

    /// A bundle without some certificates and with others, each once.
    static func merged(_ bundle: [UInt8], removing gone: Set<String>, adding wanted: [String]) -> [UInt8] {
        var merged = bundle
        var present: Set<String> = []
        for range in ranges(in: bundle).reversed() {
            let certificate = text(bundle[range])
            if gone.contains(certificate) { merged.removeSubrange(range) } else { present.insert(certificate) }
        }
        for certificate in wanted where present.insert(certificate).inserted {
            if let last = merged.last, last != 10 { merged.append(10) }
            merged += certificate.utf8
        }
        return merged
    }

    /// The DER form.
    static func content(of certificate: String) -> [UInt8]? {
        let lines = certificate.utf8.split(separator: 10).dropFirst().dropLast()
        return Base64.decode(String(decoding: lines.joined().filter { $0 > 32 }, as: UTF8.self))
    }

    /// What Covey calls a certificate in the stores of others.
    static func name(of certificate: String) -> String {
        let digits = String(CRC32C.checksum(Array(certificate.utf8)), radix: 16)
        return namePrefix + String(repeating: "0", count: 8 - digits.count) + digits
    }

    private static func text(_ block: ArraySlice<UInt8>) -> String {
        let isPlain = block.last == 10 && find(13, in: block) == nil
        if isPlain { return String(decoding: block, as: UTF8.self) }
        return block.split { $0 == 10 || $0 == 13 }.map { String(decoding: $0, as: UTF8.self) + "\n" }.joined()
    }

    private static func ranges(in bytes: [UInt8]) -> [Range<Int>] {
        var ranges: [Range<Int>] = []
        var start: Int?
        var position = 0
        // Base64 has no dash.
        while let dash = find(UInt8(ascii: "-"), in: bytes[position...]) {
            let rest = bytes[dash...]
            guard let marker = markers.first(where: { rest.starts(with: $0.text) }) else {
                start = nil
                position = dash + 1
                continue
            }
            position = dash + marker.text.count
            // The line break may be missing where two files were joined.
            for byte: UInt8 in [13, 10] where bytes[position...].first == byte { position += 1 }
            if marker.isEnd, let start { ranges.append(start..<position) }
            start = marker.isEnd ? nil : dash
        }
        return ranges
    }

    static func find(_ byte: UInt8, in bytes: ArraySlice<UInt8>) -> Int? {
        bytes.withUnsafeBytes { buffer in
            guard let base = buffer.baseAddress, let found = memchr(base, Int32(byte), buffer.count) else { return nil }
            return bytes.startIndex + (UnsafeRawPointer(found) - base)
        }
    }
}
