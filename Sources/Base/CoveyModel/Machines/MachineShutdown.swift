/// A machine whose host goes down, or does not after all.
package struct MachineShutdown: Hashable, Codable, Sendable {
    /// Its name.
    package var name: String
    /// Whether it is where it was wanted.
    package var isDone: Bool
    /// Where it was seen.
    package var phase: MachinePhase
    /// The name of the node that it was migrated to; nil if it stays.
    package var node: String?
    /// What an operator should know about it while the host is off.
    package var warning: String?

    /// Makes one.
    package init(name: String, isDone: Bool, phase: MachinePhase, node: String? = nil, warning: String? = nil) {
        self.name = name
        self.isDone = isDone
        self.phase = phase
        self.node = node
        self.warning = warning
    }

    private enum CodingKeys: String, CodingKey {
        case name
        case isDone = "done"
        case phase, node, warning
    }
}
