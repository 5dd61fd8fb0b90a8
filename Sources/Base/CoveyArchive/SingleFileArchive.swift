internal import CoveyModel

/// Takes the content of one regular file from an archive that ``Packer`` wrote, as it arrives. It is not trusted.
package struct SingleFileArchive: Sendable {
    /// Bytes that may come before the content: room for the longest map of a sparse file.
    private static let longestHead = 48 << 20
    private static let zeros = [UInt8](repeating: 0, count: 64 << 10)

    private var input: ArraySlice<UInt8> = []
    /// What is left of the file's data; nil until its header has been read.
    private var pieces: ArraySlice<TarEntry.Piece>?
    private var position: Int64 = 0
    /// The file's size, once ``next()`` has returned anything.
    package private(set) var size: Int64 = 0

    /// Creates a reader.
    package init() {}

    /// Whether ``next()`` has returned the whole file.
    package var isComplete: Bool { pieces != nil && position == size }

    /// Adds the next bytes of the archive.
    package mutating func append(_ bytes: ArraySlice<UInt8>) {
        if input.isEmpty || isComplete { input = bytes } else { input += bytes }
    }

    /// The next bytes of the file; nil if more input is needed, or at its end. Errors: ``ErrorCode/invalid``.
    package mutating func next() throws -> ArraySlice<UInt8>? {
        if pieces == nil { try readHead() }
        guard var rest = pieces, position < size else { return nil }
        while let first = rest.first, position >= first.offset + first.length { rest.removeFirst() }
        pieces = rest
        let bytes: ArraySlice<UInt8>
        if let piece = rest.first, position >= piece.offset {
            bytes = input.prefix(Int(piece.offset + piece.length - position))
            input = input.dropFirst(bytes.count)
        } else {
            bytes = Self.zeros.prefix(Int((rest.first?.offset ?? size) - position))
        }
        position += Int64(bytes.count)
        return bytes.isEmpty ? nil : bytes
    }

    private mutating func readHead() throws {
        guard input.count <= Self.longestHead else { throw CoveyError(.invalid, "the archive's header is too long") }
        var (rest, extensions) = (input, TarExtensions())
        while rest.count >= TarHeader.block {
            let head = try OldTarHead(Array(rest.prefix(TarHeader.block)))
            rest = rest.dropFirst(TarHeader.block)
            if head.flag == UInt8(ascii: "x") {
                guard head.size < rest.count - TarHeader.block else { return }
                try extensions.read(Array(rest.prefix(Int(head.size))))
                rest = rest.dropFirst(Int(head.size) + TarHeader.padding(after: head.size))
                continue
            }
            guard head.flag == UInt8(ascii: "0") else {
                throw CoveyError(.invalid, "the path is not a regular file", remedy: "download it as an archive")
            }
            size = extensions.sparseSize ?? extensions.size ?? head.size
            guard let found = extensions.hasMapInData ? try map(&rest) : [.init(offset: 0, length: size)] else {
                return
            }
            (pieces, input) = (found[...], rest)
            return
        }
    }

    /// Source: GNU tar's sparse format 1.0. Nil if the map has not arrived in full.
    private func map(_ bytes: inout ArraySlice<UInt8>) throws -> [TarEntry.Piece]? {
        let (start, damaged) = (bytes.startIndex, CoveyError(.invalid, "the archive's map of a sparse file is damaged"))
        func number() throws -> Int64? {
            guard let end = bytes.firstIndex(of: UInt8(ascii: "\n")) else { return nil }
            guard let value = Int64(String(decoding: bytes[..<end], as: UTF8.self)), value >= 0 else { throw damaged }
            bytes = bytes[(end + 1)...]
            return value
        }
        guard let count = try number() else { return nil }
        var pieces: [TarEntry.Piece] = []
        while pieces.count < count {
            guard let offset = try number(), let length = try number() else { return nil }
            guard offset <= size, length <= size - offset else { throw damaged }
            pieces.append(.init(offset: offset, length: length))
        }
        let padding = TarHeader.padding(after: Int64(bytes.startIndex - start))
        guard bytes.count >= padding else { return nil }
        bytes = bytes.dropFirst(padding)
        return pieces
    }
}
