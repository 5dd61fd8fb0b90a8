internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials

/// A saved guest whose kernel and agent are up, and which has not yet used a disk or the network.
struct BootTemplate: Hashable, Codable, Sendable {
    let id: TemplateID
    let key: BootTemplateKey
    let directory: String
    /// The version of the saved state.
    let file: FileVersion
    let vmmVersion: String

    var saved: KeptMemory { KeptMemory(folder: directory) }

    /// Completes the template's directory. Blocks.
    func publish() throws {
        try writeFileAtomically("\(directory)/template.json", Array(try JSONEncoder().encode(self)))
    }

    /// The templates of earlier daemons. Removes everything else in their directory. Blocks.
    static func load(from parent: String) throws -> [BootTemplateKey: BootTemplate] {
        var found: [BootTemplateKey: BootTemplate] = [:]
        for directory in try listFolder(parent).map({ "\(parent)/\($0)" }) {
            let bytes = (try? readFile("\(directory)/template.json", limit: 1 << 20)) ?? []
            if let template = try? JSONDecoder().decode(Self.self, from: Data(bytes)), template.directory == directory,
                found[template.key] == nil
            {
                found[template.key] = template
            } else {
                try removeTree(directory)
            }
        }
        return found
    }
}
