internal import CoveyModel

/// Which programs may open the store.
struct StoreFormat: Codable, Hashable, Sendable {
    /// The oldest format number that a program has to know.
    var oldest: Int
    /// The version of the program that set it, for the remedy.
    var program: String
    /// While a migration is unfinished, the format that all records have reached.
    var reached: Int?

    static let format = RecordFormat<StoreFormat>("meta.format")
    /// The format of a standalone host up to release 0.4.0.
    static let initial = 1
    /// The format of a cluster, in which every daemon must keep reservations and operation keys.
    static let cluster = 2
    /// The newest format that this version reads, and that of a new store.
    static let current = FormatMigration.all.last?.format ?? cluster

    /// Errors: ``ErrorCode/unsupported`` if it is newer than `known`.
    func check(known: Int = current) throws(CoveyError) {
        guard oldest > known else { return }
        throw CoveyError(
            .unsupported, "the store requires Covey \(program) or later; this is \(CoveyVersion.current)",
            remedy: "install Covey \(program) or later; nothing was changed")
    }
}
