internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem

/// Secrets as files. They are kept in memory and mounted over their paths, so no disk has their contents.
enum SecretFiles {
    private static let directory = "/run/covey/secrets"

    /// The file of a secret that was withdrawn becomes empty.
    static func install(_ files: [String: String]) throws(CoveyError) {
        guard !files.isEmpty || fileExists(directory) else { return }
        do throws(SystemError) {
            try makeFolder(directory)
            let wanted = files.keys.map(name)
            for name in try listFolder(directory) where !wanted.contains(name) {
                try NetworkFiles.fill("\(directory)/\(name)", "")
            }
            for (path, text) in files {
                let source = "\(directory)/\(name(of: path))"
                let present = fileExists(source) ? try readFile(source) : []
                if present != Array(text.utf8) { try NetworkFiles.fill(source, text) }
                try NetworkFiles.show(source, at: path)
            }
        } catch {
            throw CoveyError(
                .invalid, "cannot provide a secret's file: \(error)",
                remedy: "use the path of a file, on a writable file system")
        }
    }

    private static func name(of path: String) -> String { String(CRC32C.checksum(Array(path.utf8)), radix: 16) }
}
