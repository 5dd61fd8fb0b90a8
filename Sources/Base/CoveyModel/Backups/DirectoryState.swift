/// What a restore finds at a path of the host, with its caller's permissions.
package struct DirectoryState: Hashable, Codable, Sendable {
    package enum Content: String, Codable, Sendable { case missing, empty, occupied, file }

    package var content: Content
    /// The path without symbolic links.
    package var path: String
    package var isWritable: Bool
    /// Whether it can be renamed.
    package var isMovable: Bool

    package init(_ content: Content, at path: String, isWritable: Bool, isMovable: Bool) {
        self.content = content
        self.path = path
        self.isWritable = isWritable
        self.isMovable = isMovable
    }

    package func isFree(forFile: Bool) -> Bool { content == .missing || content == .empty && !forFile }
}
