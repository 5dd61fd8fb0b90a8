/// Source: inotify(7).
struct InotifyMask: OptionSet {
    let rawValue: UInt32

    static let modified = InotifyMask(rawValue: 0x2)
    static let attributes = InotifyMask(rawValue: 0x4)
    static let closedAfterWriting = InotifyMask(rawValue: 0x8)
    static let movedFrom = InotifyMask(rawValue: 0x40)
    static let movedTo = InotifyMask(rawValue: 0x80)
    static let created = InotifyMask(rawValue: 0x100)
    static let deleted = InotifyMask(rawValue: 0x200)
    static let deletedItself = InotifyMask(rawValue: 0x400)
    static let movedItself = InotifyMask(rawValue: 0x800)
    static let overflow = InotifyMask(rawValue: 0x4000)
    static let ignored = InotifyMask(rawValue: 0x8000)
    static let dontFollow = InotifyMask(rawValue: 0x200_0000)
    static let isDirectory = InotifyMask(rawValue: 0x4000_0000)

    static let changes: InotifyMask = [
        .modified, .attributes, .closedAfterWriting, .movedFrom, .movedTo, .created, .deleted, .deletedItself,
        .movedItself,
    ]
}

struct InotifyEvent {
    let watch: Int32
    let mask: InotifyMask
    /// Equal in the two halves of a rename.
    let cookie: UInt32
    /// Empty for the watched object itself.
    let name: String

    /// The events in what one read has returned.
    static func all(in bytes: [UInt8]) -> [InotifyEvent] {
        var events: [InotifyEvent] = []
        var rest = bytes[...]
        while rest.count >= 16 {
            let words = rest.withUnsafeBytes { $0.loadUnaligned(as: (Int32, UInt32, UInt32, UInt32).self) }
            let name = rest.dropFirst(16).prefix(Int(words.3)).prefix { $0 != 0 }
            events.append(
                InotifyEvent(
                    watch: words.0, mask: InotifyMask(rawValue: words.1), cookie: words.2,
                    name: String(decoding: name, as: UTF8.self)))
            rest = rest.dropFirst(16 + Int(words.3))
        }
        return events
    }
}
