/// A machine whose host goes down, or does not after all.
package struct MachineShutdown: Hashable, Codable, Sendable {
    /// Its name.
    package var name: String
    /// Whether it is where it was wanted.
    package var isDone: Bool
    /// Where it was seen.
    package var phase: MachinePhase

    /// Makes one.
    package init(name: String, isDone: Bool, phase: MachinePhase) {
        self.name = name
        self.isDone = isDone
        self.phase = phase
    }

    private enum CodingKeys: String, CodingKey {
        case name
        case isDone = "done"
        case phase
    }
}
