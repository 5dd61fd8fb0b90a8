internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials

/// How a run has its shares and volumes, where its spec does not say. It is a file in the run's directory.
struct RunMounts: Hashable, Codable, Sendable {
    var shares = ShareLayout()
    /// As in ``KernelSeat``.
    var writableVolumes: Set<VolumeID> = []
    /// Nil if there are none.
    var copiedVolumes: Set<VolumeID>?
    var hasGroup = false

    /// Whether the disk of a volume that the run only reads accepts writes.
    func opensWritable(_ id: VolumeID) -> Bool { writableVolumes.contains(id) || copiedVolumes?.contains(id) == true }

    /// A copy has a serial of its own, since its kernel may get the original too.
    func serial(of id: VolumeID, in machine: MachineID) -> String {
        copiedVolumes?.contains(id) == true ? "covey-\(machine.tail(6))-\(id.tail(7))" : id.serial
    }

    func write(_ id: MachineID, _ generation: Int64, on node: NodeContext) async throws {
        try await node.pool.run {
            try writeFileAtomically(Self.path(id, generation, node), Array(try JSONEncoder().encode(self)), .volatile)
        }
    }

    /// Nil for a run that needs none, or that an older release has started.
    static func read(_ id: MachineID, _ generation: Int64, on node: NodeContext) async throws -> RunMounts? {
        let path = path(id, generation, node)
        guard fileExists(path) else { return nil }
        return try await node.pool.run { try JSONDecoder().decode(RunMounts.self, from: Data(try readFile(path))) }
    }

    private static func path(_ id: MachineID, _ generation: Int64, _ node: NodeContext) -> String {
        "\(node.layout.runFolder(id, generation))/mounts.json"
    }
}

extension RunMounts {
    init(_ seat: KernelSeat, shares: ShareLayout = ShareLayout()) {
        self.shares = shares
        writableVolumes = seat.writableVolumes
        hasGroup = seat.hasGroup
        if !seat.copiedVolumes.isEmpty { copiedVolumes = Set(seat.copiedVolumes.keys) }
    }
}
