internal import CoveyModel

extension TarEntry {
    /// The name, kind, mode, size, time and link of the first entry that ``Packer`` wrote; nil until its header is complete.
    package static func first(in bytes: [UInt8]) throws -> TarEntry? {
        var (rest, extensions) = (bytes[...], TarExtensions())
        guard rest.count >= TarHeader.block else { return nil }
        var head = try OldTarHead(Array(rest.prefix(TarHeader.block)))
        if head.flag == UInt8(ascii: "x") {
            guard (0...TarReader.longestExtension).contains(head.size) else {
                throw CoveyError(.invalid, "the archive's header is too long")
            }
            let length = Int(head.size) + TarHeader.padding(after: head.size)
            rest = rest.dropFirst(TarHeader.block)
            guard rest.count >= length + TarHeader.block else { return nil }
            try extensions.read(Array(rest.prefix(Int(head.size))))
            head = try OldTarHead(Array(rest.dropFirst(length).prefix(TarHeader.block)))
        }
        let kind: Kind = head.flag == UInt8(ascii: "5") ? .folder : head.flag == UInt8(ascii: "2") ? .link : .file
        return TarEntry(
            name: extensions.path.map { Array($0) } ?? head.name, kind: kind, mode: head.mode, seconds: head.seconds,
            size: extensions.sparseSize ?? extensions.size ?? head.size,
            link: extensions.link.map { Array($0) } ?? head.link)
    }
}
