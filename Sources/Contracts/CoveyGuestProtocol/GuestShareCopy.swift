/// A shared file that a guest keeps in its memory.
package struct GuestShareCopy: Hashable, Sendable {
    /// The size of the largest, in bytes. It fits into one message.
    package static let limit = 1000 << 10

    package var tag: String
    package var content: [UInt8]
    package var mode: UInt32
    package var user: UInt32
    package var group: UInt32

    package init(tag: String, content: [UInt8], mode: UInt32, user: UInt32, group: UInt32) {
        self.tag = tag
        self.content = content
        self.mode = mode
        self.user = user
        self.group = group
    }

    init(_ fields: FieldReader) throws(FrameFault) {
        tag = try fields.required(1)
        content = Array(fields.bytes(2) ?? [])
        mode = try fields.number(3, as: UInt32.self) ?? 0
        user = try fields.number(4, as: UInt32.self) ?? 0
        group = try fields.number(5, as: UInt32.self) ?? 0
    }

    func encode(_ out: inout FieldWriter) {
        out.put(1, tag)
        out.put(2, content)
        out.put(3, UInt64(mode))
        out.put(4, UInt64(user))
        out.put(5, UInt64(group))
    }
}
