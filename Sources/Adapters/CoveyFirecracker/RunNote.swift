internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// What a later daemon must know of a Firecracker's launch, in files that the VMM cannot reach. All calls block.
///
/// A Firecracker of release 0.2.0 or older has no note, no jail and no dirty log.
struct RunNote: Hashable, Sendable {
    /// The guest's memory in bytes.
    let memory: Int
    /// The VMM's descriptor of the file that it maps; nil if its guest has booted.
    let base: Int32?
    private let directory: String

    private var dirtyLog: String { "\(directory)/\(FirecrackerPlaces.dirtyLog)" }

    init(_ plan: LaunchPlan) {
        let places = FirecrackerPlaces()
        memory = Int(plan.memory.bytes)
        base = plan.state.map { places.base(of: $0) }
        directory = plan.runFolder
    }

    init?(of handle: MachineHandle) throws {
        directory = handle.runFolder
        let path = "\(directory)/\(FirecrackerPlaces.note)"
        guard fileExists(path) else { return nil }
        let words = try readText(path).split(separator: " ")
        guard words.count == 2, let bytes = Int(words[0]) else { return nil }
        memory = bytes
        base = Int32(words[1])
    }

    func write() throws {
        let file = try openFile("\(directory)/\(FirecrackerPlaces.note)", [.writeOnly, .create, .exclusive])
        try writeAll(file.raw, Array("\(memory) \(base?.description ?? "-")".utf8))
        _ = try openFile(dirtyLog, [.writeOnly, .create, .exclusive])
    }

    /// Returns true once. Each save clears Firecracker's log of changed pages, so only the first can be a diff to the base.
    func takeDirtyLog() throws -> Bool {
        guard fileExists(dirtyLog) else { return false }
        try removeFile(dirtyLog)
        return true
    }
}
