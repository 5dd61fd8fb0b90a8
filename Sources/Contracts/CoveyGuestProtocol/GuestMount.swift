/// A disk that the agent puts where somebody wants to see it, before anything of the machine's own starts.
package struct GuestMount: Hashable, Sendable {
    /// What lies on the disk.
    package enum Content: UInt8, Sendable, CaseIterable {
        /// An ext4, which is mounted, and grown to the disk's size where it may be written to.
        case ext4 = 1
        /// Whatever the machine likes: the path becomes a link to the device.
        case raw = 2
        /// No disk but a folder of the host, by virtio-fs; only for agents with ``GuestAbilities/shares``.
        case share = 3
        /// A file that ``GuestRequest/copyShare(_:)`` has sent.
        case copy = 4
        /// `/dev/null`, which hides a file.
        case null = 5
        /// A directory in memory, which the members of a kernel have in common while it has the disk.
        case memory = 6
    }

    /// The serial of a scratch disk.
    package static let scratchSerial = "covey-scratch"

    /// The disk's serial, or the folder's tag.
    package var serial: String
    /// Where it is seen, absolute.
    package var path: String
    /// What lies on it.
    package var content: Content
    /// Whether it is only read.
    package var readOnly: Bool
    /// The part of a share or a volume that is mounted: empty, or a path with a leading slash.
    package var subpath = ""
    /// Whether a volume gets the image's files whenever it is empty, and not only at its first use.
    package var seedsWhenEmpty = false
    /// Whether a new or empty volume stays without the image's files and owner.
    package var skipsImage: Bool = false
    /// Whether the disk of a read-only mount accepts writes, so that it can be seeded or its journal replayed.
    package var isDiskWritable = false
    /// The options of a tmpfs, for ``Content/memory``.
    package var options: [String] = []

    /// Makes a mount.
    package init(serial: String, path: String, content: Content, readOnly: Bool) {
        self.serial = serial
        self.path = path
        self.content = content
        self.readOnly = readOnly
    }
}

extension GuestMount {
    func encode(_ out: inout FieldWriter) {
        out.put(1, serial)
        out.put(2, path)
        out.put(3, UInt64(content.rawValue))
        out.put(4, flag: readOnly)
        if !subpath.isEmpty { out.put(5, subpath) }
        if seedsWhenEmpty { out.put(6, flag: true) }
        if isDiskWritable { out.put(7, flag: true) }
        for option in options { out.put(8, option) }
        out.put(9, flag: skipsImage)
    }

    init(_ fields: FieldReader) throws(FrameFault) {
        self.init(
            serial: try fields.required(1), path: try fields.required(2),
            content: try fields.value(3, Content.self), readOnly: try fields.flag(4))
        subpath = fields.text(5) ?? ""
        seedsWhenEmpty = try fields.flag(6)
        isDiskWritable = try fields.flag(7)
        options = fields.texts(8)
        skipsImage = try fields.flag(9)
    }
}

extension FieldReader {
    /// The mount in a field. Errors: it is not there.
    func mount(_ field: UInt8) throws(FrameFault) -> GuestMount {
        guard let inner = try message(field) else { throw FrameFault("a request without its disk") }
        return try GuestMount(inner)
    }
}
