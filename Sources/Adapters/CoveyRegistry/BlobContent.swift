internal import CoveySystem

/// The bytes of a stored blob, piece by piece.
struct BlobContent: AsyncSequence, Sendable {
    let path: String
    let pool: BlockingPool

    func makeAsyncIterator() -> Iterator { Iterator(content: self) }

    final class OpenFile: Sendable {
        let descriptor: FileDescriptor

        init(_ descriptor: consuming FileDescriptor) { self.descriptor = descriptor }
    }

    struct Iterator: AsyncIteratorProtocol {
        let content: BlobContent
        var file: OpenFile?

        mutating func next() async throws -> [UInt8]? {
            let (opened, part) = try await content.pool.run { [file, content] _ in
                let opened = try file ?? OpenFile(openFile(content.path, [.readOnly, .noFollow]))
                return (opened, try readSome(opened.descriptor.raw, limit: 512 << 10) ?? [])
            }
            file = opened
            return part.isEmpty ? nil : part
        }
    }
}
