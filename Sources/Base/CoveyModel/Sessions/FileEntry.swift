/// A file in a VM.
package struct FileEntry: Hashable, Sendable {
    /// What it is, or what it links to.
    package enum Kind: String, Sendable { case file, directory, other }

    /// The absolute path.
    package var path: String
    package var kind: Kind
    package var size: Int64 = 0
    /// Permission bits.
    package var mode: UInt32 = 0
    package var owner = ""
    package var group = ""
    package var modifiedAt = Timestamp(milliseconds: 0)
    package var linkTarget: String?
    /// Extended attributes whose names begin with `user.`.
    package var attributes: [String: String] = [:]

    package init(path: String, kind: Kind) { (self.path, self.kind) = (path, kind) }

    /// The last component of the path.
    package var name: String { path.utf8.split(separator: 47).last.map { String(Substring($0)) } ?? "/" }
}

/// A change in a watched directory.
package struct FileEvent: Hashable, Sendable {
    /// A move is a `rename` of the old path and a `create` of the new one.
    package enum Change: String, Sendable { case create, write, remove, rename, chmod }

    /// Relative to the watched directory.
    package var path: String
    package var change: Change
    package var entry: FileEntry?

    package init(_ change: Change, _ path: String, entry: FileEntry? = nil) {
        (self.change, self.path, self.entry) = (change, path, entry)
    }
}
