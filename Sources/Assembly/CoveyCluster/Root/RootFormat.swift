internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import FoundationEssentials

/// The format of the files in a daemon's root: `format.json` in its directory for state. All methods block.
struct RootFormat: Codable, Sendable {
    let format: Int
    /// The version of the program that set it, for the remedy.
    let program: String

    /// The format of a root without the file.
    private static let unmarked = 2

    /// Errors: ``ErrorCode/unsupported`` for the root of a newer program, ``ErrorCode/corrupt``.
    @discardableResult
    static func load(_ state: String, known migrations: [FormatMigration] = FormatMigration.all) throws -> Int {
        let path = path(state)
        guard fileExists(path) else { return unmarked }
        let stored: RootFormat
        do { stored = try JSONDecoder().decode(Self.self, from: Data(try readFile(path, limit: 65536))) } catch {
            throw CoveyError(
                .corrupt, "\(path) cannot be read: \(error)",
                remedy: "remove it, and start the newest Covey that has used this root")
        }
        guard stored.format <= migrations.last?.format ?? unmarked else {
            throw CoveyError(
                .unsupported,
                "the files in \(parentFolder(state)) require Covey \(stored.program) or later; "
                    + "this is \(CoveyVersion.current)",
                remedy: "install Covey \(stored.program) or later; nothing was changed")
        }
        return stored.format
    }

    static func save(_ format: Int, in state: String) throws {
        let mark = RootFormat(format: format, program: CoveyVersion.current)
        try writeFileAtomically(path(state), Array(try JSONEncoder().encode(mark)))
    }

    private static func path(_ state: String) -> String { "\(state)/format.json" }
}
