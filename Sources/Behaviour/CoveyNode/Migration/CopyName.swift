internal import CoveyModel
internal import CoveySystem

/// The names of the files in a copy of a VM.
enum CopyName {
    /// The root disk, raw.
    static let root = "root"
    /// Begins the names of other files of the VM's directory.
    static let files = "vm/"
    /// Begins the names of volumes.
    static let volumes = "volume-"

    static func volume(_ id: VolumeID) -> String { "\(volumes)\(id)" }

    /// Nil if it is not the name of a volume.
    static func volumeID(in name: String) -> VolumeID? {
        name.hasPrefix(volumes) ? VolumeID(String(name.dropFirst(volumes.count))) : nil
    }

    /// Whether a name is one of these, and stays inside the copy's directory.
    static func isValid(_ name: String) -> Bool {
        if name.hasPrefix(volumes) { return VolumeID(String(name.dropFirst(volumes.count))) != nil }
        let parts = name.split(separator: "/", omittingEmptySubsequences: false)
        return name == root
            || name.hasPrefix(files) && parts.allSatisfy { !["", ".", ".."].contains($0) && !$0.contains("\0") }
    }
}

/// The regular files below a directory, by their relative paths. Blocks.
func listFiles(in directory: String) throws -> [String] {
    try listFolder(directory).flatMap { name -> [String] in
        switch try FileFacts("\(directory)/\(name)").kind {
        case .file: [name]
        case .folder: try listFiles(in: "\(directory)/\(name)").map { "\(name)/\($0)" }
        case .link, .other: []
        }
    }
}

/// Syncs a directory and those below it. Blocks.
func syncFolders(below directory: String) throws {
    for name in try listFolder(directory) where try FileFacts("\(directory)/\(name)").kind == .folder {
        try syncFolders(below: "\(directory)/\(name)")
    }
    try syncFolder(directory)
}
