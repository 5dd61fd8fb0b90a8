internal import CoveySystem
internal import Glibc

/// An open disk image, read in the blocks of its file system. All methods block.
struct DiskBlocks {
    static let size = 4096
    private static let zeros = [UInt8](repeating: 0, count: size)

    let file: Int32

    func read(_ number: Int, count: Int = 1) throws -> [UInt8] {
        try readBytes(file, at: number * Self.size, count: count * Self.size, "an image")
    }

    /// One for each block, and 0 for a block of zeros and no other.
    func hashes(_ cancellation: Cancellation) throws -> [Int] {
        var hashes: [Int] = []
        while true {
            try cancellation.check()
            let bytes = try read(hashes.count, count: 256)
            guard bytes.count >= Self.size else { return hashes }
            bytes.withUnsafeBytes { buffer in
                guard let base = buffer.baseAddress else { return }
                for start in stride(from: 0, through: buffer.count - Self.size, by: Self.size) {
                    hashes.append(Self.hash(base + start))
                }
            }
        }
    }

    private static func hash(_ block: UnsafeRawPointer) -> Int {
        guard memcmp(block, zeros, size) != 0 else { return 0 }
        var hasher = Hasher()
        hasher.combine(bytes: UnsafeRawBufferPointer(start: block, count: size))
        return hasher.finalize() | 1
    }
}
