internal import CoveyModel
internal import CoveySystem

/// The file in a VM's directory that names the move which brought it here.
struct MoveMarker {
    let move: MachineMove
    /// Whether all files of that move are in place.
    let isComplete: Bool

    static func path(in directory: String) -> String { "\(directory)/move" }

    /// An abandoned live migration leaves its number to the next move, which must not take its files for its own.
    var text: String {
        let live = move.run.map { ["live-\($0)"] + move.volumes.map(\.description) } ?? []
        return (["\(move.number)"] + live + (isComplete ? [] : ["begun"])).joined(separator: " ")
    }

    /// Nil if the VM was created on this node. The file has no time, so the move gets `now`. Blocks.
    static func read(in directory: String, at now: Timestamp) throws -> MoveMarker? {
        guard fileExists(path(in: directory)) else { return nil }
        let words = try readText(path(in: directory)).split(separator: " ").map(String.init)
        guard let number = words.first.flatMap({ Int64($0) }) else { return nil }
        let run = words.first { $0.hasPrefix("live-") }.flatMap { Int64($0.dropFirst("live-".count)) }
        let move = MachineMove(
            number: number, at: now, hasCopy: true, volumes: words.compactMap { VolumeID($0) }, run: run)
        return MoveMarker(move: move, isComplete: words.last != "begun")
    }
}
