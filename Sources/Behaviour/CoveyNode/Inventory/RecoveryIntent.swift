internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import FoundationEssentials
internal import Glibc

/// A restore of a VM or a volume that is under way. Whether the new record exists decides how it ends.
struct RecoveryIntent: Codable, Sendable {
    fileprivate static let prefix = "recovery-"

    let kind: DataKind
    /// The id of the new resource.
    let id: MachineID
    /// The entry of the trash, or the quarantined data.
    let source: String

    fileprivate func path(in layout: NodeLayout) -> String { "\(layout.inventory)/\(Self.prefix)\(id)" }
}

extension DataRecovery {
    /// Runs `body`, which puts the data in its place and then creates the record, wholly or not at all.
    func committing(_ intent: RecoveryIntent, _ note: DataNote, _ body: () async throws -> Void) async throws {
        try await node.pool.run { [node] in
            try writeFileAtomically(intent.path(in: node.layout), Array(try JSONEncoder().encode(intent)))
            // It describes the data in quarantine, for as long as the store cannot say how this has ended.
            try node.notes.update(intent.kind, "\(intent.id)") { described in
                described.name = note.name
                described.tenant = note.tenant
                described.machine = note.machine
            }
        }
        do { try await body() } catch let error where !(error is FaultInjected) {
            // A write whose outcome is unknown may still arrive, so only the next daemon settles that.
            let isKnown = !(error is CancellationError) && (error as? CoveyError)?.isOutage != true
            if isKnown { try await settle(intent) }
            throw error
        }
        try node.faults.reach("recover.recorded")
        try await settle(intent)
    }

    /// Ends the restores that an earlier daemon has left.
    func settleInterrupted() async throws {
        let intents = try await node.pool.run { [directory = node.layout.inventory] in
            try (fileExists(directory) ? listFolder(directory) : [])
                .filter { $0.hasPrefix(RecoveryIntent.prefix) && !$0.contains(".") }
                .compactMap { name in
                    // The data of one that cannot be read stays in quarantine.
                    try? JSONDecoder().decode(
                        RecoveryIntent.self, from: Data(readFile("\(directory)/\(name)", limit: 1 << 16)))
                }
        }
        for intent in intents { try await settle(intent) }
    }

    private func settle(_ intent: RecoveryIntent) async throws {
        let entry = NodeInventory.Entry(kind: intent.kind, id: "\(intent.id)", path: "")
        let isRecorded = try await inventory.place(of: entry) != .unknown
        if intent.kind == .volume {
            // Until here, the source has the data too.
            if isRecorded {
                try await node.gate.discard(.directory(intent.source), because: .installed)
            } else if fileExists(intent.source) {
                try await node.gate.discard(.volume(intent.id.retyped(), nil), because: .incomplete)
            }
        } else {
            try await layers.withChainsLocked {
                try await node.pool.run { [target = node.layout.folder(intent.id)] in
                    guard fileExists(target) else { return }
                    if isRecorded { return try removeFile("\(target)/\(TrashEntry.recordName)") }
                    try check("rename", intent.source) { rename(target, intent.source) }
                    try syncFolder(parentFolder(intent.source))
                }
            }
            node.gate.trash.additions.continuation.yield()
        }
        try await node.pool.run { [node] in
            if !isRecorded { try node.notes.update(intent.kind, "\(intent.id)") { $0 = DataNote() } }
            try removeFile(intent.path(in: node.layout))
            try syncFolder(node.layout.inventory)
        }
    }
}
