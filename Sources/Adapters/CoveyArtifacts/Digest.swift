internal import CoveySystem
internal import Crypto
internal import Glibc

/// A SHA-256 digest that is fed piece by piece.
struct Digest {
    private static let sparseAlgorithm = "sha256-sparse"
    private static let block = 1 << 16
    /// Up to this size an image has a plain SHA-256, which `sha256sum` and older nodes can verify.
    private static let largestPlainImage: Int64 = 4 << 30

    private var hash = SHA256()

    /// Adds bytes.
    mutating func update(_ bytes: UnsafeRawBufferPointer) { hash.update(bufferPointer: bytes) }

    /// The algorithm's name, a colon and 64 hex digits.
    func text(algorithm: String = "sha256") -> String {
        let digits = Array("0123456789abcdef".utf8)
        return "\(algorithm):"
            + String(
                decoding: hash.finalize().flatMap { [digits[Int($0 >> 4)], digits[Int($0 & 15)]] }, as: UTF8.self)
    }

    /// The digest of an image's file. Its cost is bounded by the file's data, however large its holes are. Blocks.
    static func image(_ path: String, _ cancellation: Cancellation) throws -> String {
        try FileFacts(path).size > largestPlainImage ? sparseFile(path, cancellation) : file(path, cancellation)
    }

    /// Whether a file has a digest of either algorithm. Blocks.
    static func file(_ path: String, matches digest: String, _ cancellation: Cancellation) throws -> Bool {
        let isSparse = digest.hasPrefix("\(sparseAlgorithm):")
        return try digest == (isSparse ? sparseFile(path, cancellation) : file(path, cancellation))
    }

    /// The SHA-256 of the size, and of the offset and bytes of each 64 KiB block that is not all zeros. It does not
    /// depend on which zeros are holes.
    private static func sparseFile(_ path: String, _ cancellation: Cancellation) throws -> String {
        let file = try openFile(path, [.readOnly, .noFollow])
        let size = try FileFacts(descriptor: file.raw, path).size
        let (zeros, seekData) = ([UInt8](repeating: 0, count: block), Int32(3))
        var (digest, offset) = (Digest(), Int64(0))
        withUnsafeBytes(of: size.bigEndian) { digest.update($0) }
        while offset < size {
            try cancellation.check()
            let data = lseek(file.raw, off_t(offset), seekData)
            if data < 0, errno == ENXIO { break }
            guard data >= 0 else { throw SystemError("lseek", path) }
            offset = Int64(data - data % block)
            let bytes = try readBytes(file.raw, at: Int(offset), count: block, "a file")
            if memcmp(bytes, zeros, bytes.count) != 0 {
                withUnsafeBytes(of: offset.bigEndian) { digest.update($0) }
                bytes.withUnsafeBytes { digest.update($0) }
            }
            offset += Int64(block)
        }
        return digest.text(algorithm: sparseAlgorithm)
    }

    /// The digest of a file, read in pieces. Blocks.
    static func file(_ path: String, _ cancellation: Cancellation) throws -> String {
        let file = try openFile(path, [.readOnly, .noFollow])
        _ = posix_fadvise(file.raw, 0, 0, POSIX_FADV_SEQUENTIAL)
        var digest = Digest()
        let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: 1 << 20, alignment: 4096)
        defer { buffer.deallocate() }
        while true {
            try cancellation.check()
            let got = try check("read", path) { read(file.raw, buffer.baseAddress, buffer.count) }
            if got == 0 { return digest.text() }
            digest.update(UnsafeRawBufferPointer(rebasing: buffer[..<got]))
        }
    }
}
