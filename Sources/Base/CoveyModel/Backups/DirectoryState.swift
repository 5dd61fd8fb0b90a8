/// What a restore finds at a path of the host, with its caller's permissions.
package struct DirectoryState: Hashable, Codable, Sendable {
    package enum Content: String, Codable, Sendable { case missing, empty, occupied, file }

    /// What the undo of a restore needs to bring an empty directory back.
    package struct Vacancy: Hashable, Codable, Sendable {
        package var user: UInt32
        package var group: UInt32
        package var mode: UInt32
        package var hasLostAndFound: Bool

        package init(user: UInt32, group: UInt32, mode: UInt32, hasLostAndFound: Bool) {
            self.user = user
            self.group = group
            self.mode = mode
            self.hasLostAndFound = hasLostAndFound
        }
    }

    package var content: Content
    /// The path without symbolic links.
    package var path: String
    package var isWritable: Bool
    /// Whether it can be renamed.
    package var isMovable: Bool
    /// Nil unless it is empty.
    package var vacancy: Vacancy?
    /// The innermost of its parents that exists; nil unless it is missing.
    package var ancestor: String?

    package init(_ content: Content, at path: String, isWritable: Bool, isMovable: Bool) {
        self.content = content
        self.path = path
        self.isWritable = isWritable
        self.isMovable = isMovable
    }

    package func isFree(forFile: Bool) -> Bool { content == .missing || content == .empty && !forFile }
}
