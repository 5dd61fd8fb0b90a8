/// A file that a machine gets before its program begins for the first time.
package struct MachineFile: Hashable, Sendable {
    /// Bytes that all files of a machine may have together.
    package static let mostBytes = ByteCount.kibibytes(256)
    /// Files that a machine may get.
    package static let most = 64

    /// Its absolute path in the machine.
    package var path: String
    /// Permission bits.
    package var mode: UInt32
    /// Its length in bytes.
    package var size: Int
    /// Its bytes; nil where they are withheld: the daemon tells nobody but the machine.
    package var content: [UInt8]?

    /// A file with its bytes.
    package init(path: String, mode: UInt32 = 0o644, content: [UInt8]) {
        self.path = path
        self.mode = mode
        size = content.count
        self.content = content
    }

    /// A file whose bytes are withheld.
    package init(path: String, mode: UInt32, size: Int) {
        self.path = path
        self.mode = mode
        self.size = size
    }

    /// The file without its bytes.
    package var withheld: MachineFile { MachineFile(path: path, mode: mode, size: size) }

    /// Whether a machine can get these. Errors: ``ErrorCode/invalid``, ``ErrorCode/exhausted``.
    package static func check(_ files: [MachineFile]) throws(CoveyError) {
        guard files.count <= most else {
            throw CoveyError(
                .exhausted, "too many files (\(files.count))", remedy: "use at most \(most), or copy them with covey cp"
            )
        }
        var paths: Set<String> = []
        var total: Int64 = 0
        for file in files {
            let parts = file.path.split(separator: "/", omittingEmptySubsequences: false)
            let isPath =
                file.path.hasPrefix("/") && !file.path.hasSuffix("/") && file.path.utf8.count <= 4096
                && !file.path.utf8.contains(0) && !parts.contains("..") && !parts.contains(".")
            guard isPath else {
                throw CoveyError(
                    .invalid, "\(file.path) is not a valid file path in a VM",
                    remedy: "use an absolute path without . and ..")
            }
            guard paths.insert(file.path).inserted else {
                throw CoveyError(.invalid, "the file \(file.path) is given twice", remedy: "specify it once")
            }
            guard file.mode <= 0o777 else {
                throw CoveyError(.invalid, "the mode of \(file.path) is not valid", remedy: "use 000 to 777")
            }
            total += Int64(file.content?.count ?? 0)
        }
        guard total <= mostBytes.bytes else {
            throw CoveyError(
                .exhausted, "the files are larger than \(mostBytes) in total",
                remedy: "use covey cp, a volume or an image for large files")
        }
    }
}

extension MachineFile: Codable {
    private enum CodingKeys: String, CodingKey { case path, mode, size, content }

    package init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: CodingKeys.self)
        path = try container.decode(String.self, forKey: .path)
        let digits = try container.decode(String.self, forKey: .mode)
        guard let bits = UInt32(digits, radix: 8) else {
            throw DecodingError.dataCorruptedError(forKey: .mode, in: container, debugDescription: "invalid mode")
        }
        mode = bits
        size = try container.decode(Int.self, forKey: .size)
        guard let text = try container.decodeIfPresent(String.self, forKey: .content) else { return }
        guard let bytes = Base64.decode(text) else {
            throw DecodingError.dataCorruptedError(forKey: .content, in: container, debugDescription: "invalid base64")
        }
        content = bytes
    }

    package func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: CodingKeys.self)
        try container.encode(path, forKey: .path)
        let digits = String(mode, radix: 8)
        try container.encode(String(repeating: "0", count: max(0, 4 - digits.count)) + digits, forKey: .mode)
        try container.encode(size, forKey: .size)
        try container.encodeIfPresent(content.map { Base64.encode($0) }, forKey: .content)
    }
}
