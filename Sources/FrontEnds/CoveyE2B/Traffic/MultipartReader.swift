internal import CoveyModel
internal import Glibc

/// Streams the parts named `file` of a `multipart/form-data` body. Source: RFC 7578.
actor MultipartReader {
    private static let malformed = CoveyError(.invalid, "the multipart body is cut off or malformed")

    private let source: ByteSource
    private let delimiter: [UInt8]
    /// The first boundary has no line break before it.
    private var buffer: [UInt8] = [13, 10]
    private var isInContent = true

    init(boundary: String, _ source: @escaping ByteSource) {
        (self.source, delimiter) = (source, Array("\r\n--\(boundary)".utf8))
    }

    /// Nil for another type.
    static func boundary(of type: String) throws -> String? {
        guard type.lowercased().hasPrefix("multipart/") else { return nil }
        guard let boundary = parameters(of: ArraySlice(type.utf8))["boundary"], (1...70).contains(boundary.utf8.count)
        else { throw malformed }
        return boundary
    }

    /// Moves to the next file and returns its name; nil after the last.
    func nextFile() async throws -> String? {
        while true {
            while try await next() != nil {}
            while buffer.count < 2 { try await fill() }
            if buffer.starts(with: "--".utf8) {
                while try await source() != nil {}
                return nil
            }
            while offset(of: [13, 10, 13, 10]) == nil, buffer.count < 16 << 10 { try await fill() }
            guard let end = offset(of: [13, 10, 13, 10]) else { throw Self.malformed }
            let line = buffer[..<end].split { $0 == 13 || $0 == 10 }.first {
                String(decoding: $0.prefix(20), as: UTF8.self).lowercased() == "content-disposition:"
            }
            buffer.removeFirst(end + 4)
            isInContent = true
            let parameters = Self.parameters(of: line ?? [])
            guard parameters["name"] == "file" else { continue }
            // These are the escapes of HTML forms.
            return [("%22", "\""), ("%0A", "\n"), ("%0D", "\r"), ("%09", "\t")].reduce(parameters["filename"] ?? "") {
                $0.replacing($1.0, with: $1.1)
            }
        }
    }

    /// The next bytes of the current file; nil at its end.
    func next() async throws -> [UInt8]? {
        guard isInContent else { return nil }
        while buffer.count < delimiter.count { try await fill() }
        let end = offset(of: delimiter)
        let bytes = Array(buffer[..<(end ?? buffer.count - delimiter.count + 1)])
        buffer.removeFirst(bytes.count + (end == nil ? 0 : delimiter.count))
        isInContent = end == nil
        return bytes
    }

    private func fill() async throws {
        guard let more = try await source() else { throw Self.malformed }
        buffer += more
    }

    private func offset(of pattern: [UInt8]) -> Int? {
        buffer.withUnsafeBytes { bytes in
            guard let base = bytes.baseAddress else { return nil }
            var from = 0
            while from + pattern.count <= bytes.count,
                let hit = memchr(base + from, Int32(pattern[0]), bytes.count - pattern.count + 1 - from)
            {
                from = base.distance(to: hit)
                if memcmp(hit, pattern, pattern.count) == 0 { return from }
                from += 1
            }
            return nil
        }
    }

    private static func parameters(of header: ArraySlice<UInt8>) -> [String: String] {
        var (rest, words, isQuoted) = (header, [[UInt8]()], false)
        while let byte = rest.popFirst() {
            switch Unicode.Scalar(byte) {
            case "\"": isQuoted.toggle()
            case ";" where !isQuoted: words.append([])
            case " " where !isQuoted: break
            case "\\" where isQuoted && (rest.first == byte || rest.first == UInt8(ascii: "\"")):
                words[words.count - 1].append(rest.removeFirst())
            default: words[words.count - 1].append(byte)
            }
        }
        return words.reduce(into: [:]) { found, word in
            let name = word.prefix { $0 != UInt8(ascii: "=") }
            found[String(decoding: name, as: UTF8.self).lowercased()] = String(
                decoding: word.dropFirst(name.count + 1), as: UTF8.self)
        }
    }
}
