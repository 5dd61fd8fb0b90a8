internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// An archive of texts, made by tar(1); whole or not there, and its owner's alone.
struct BundleArchive: Sendable {
    private static let program = "/usr/bin/tar"

    private let path: String

    /// An archive at a path.
    init(_ path: String) { self.path = path }

    /// Writes it; blocks.
    func write(_ files: [String: String]) throws {
        var template = Array("/tmp/covey-bundle-XXXXXX".utf8CString)
        guard let made = mkdtemp(&template) else { throw SystemError("mkdtemp", "/tmp") }
        let folder = String(cString: made)
        defer { do { try removeTree(folder) } catch { Standard.error("cannot remove \(folder): \(error)\n") } }
        let content = "\(folder)/covey-bundle"
        for (name, text) in files {
            try makeFolder(parentFolder("\(content)/\(name)"))
            try writeFileAtomically("\(content)/\(name)", Array(text.utf8))
        }
        let partial = "\(path).partial"
        try removeFile(partial)
        do {
            // Made before tar opens it, so that it is nobody else's at any time.
            _ = try openFile(partial, [.writeOnly, .create, .exclusive], mode: 0o600)
            let absolute = partial.hasPrefix("/") ? partial : "\(try currentFolder())/\(partial)"
            let output = try ProgramOutput(
                of: [
                    Self.program, "--create", "--gzip", "--file", absolute, "--directory", folder, "--sort=name",
                    "--owner=0", "--group=0", "--numeric-owner", "covey-bundle",
                ], within: .seconds(120))
            guard output.isSuccess else {
                throw CoveyError(.failure, "tar failed: \(output.text.split(separator: "\n").last ?? "-")")
            }
            try check("rename", path) { rename(partial, path) }
        } catch {
            try removeFile(partial)
            throw error
        }
    }

    private func currentFolder() throws -> String {
        guard let folder = getcwd(nil, 0) else { throw SystemError("getcwd") }
        defer { free(folder) }
        return String(cString: folder)
    }
}
