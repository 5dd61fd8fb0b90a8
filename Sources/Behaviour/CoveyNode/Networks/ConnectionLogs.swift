internal import CoveyModel
internal import CoveyNetwork
internal import CoveySystem
internal import FoundationEssentials
internal import Logging

/// Each VM's ``ConnectionLog``, as a file among its other logs.
struct ConnectionLogs: Sendable {
    let node: NodeContext
    let sources: [any ConnectionSource]
    private let turns = Turns<Int>()

    func records(of id: MachineID) async throws -> [ConnectionRecord] {
        await collect()
        return try await node.pool.run { read(id) }
    }

    /// Moves what the sources have noted to the files.
    func collect() async {
        guard !sources.isEmpty else { return }
        do {
            try await turns.run(0) {
                var taken: [MachineID: [ConnectionRecord]] = [:]
                for source in sources { await taken.merge(source.takeRecords(), uniquingKeysWith: +) }
                try await node.pool.run { [taken] in for (id, records) in taken { append(records, to: id) } }
            }
        } catch { node.logger.debug("connections not collected", metadata: ["error": "\(error)"]) }
    }

    private func append(_ records: [ConnectionRecord], to id: MachineID) {
        guard fileExists(node.layout.logs(id)) else { return }
        var log = ConnectionLog()
        for record in read(id) + records { log.add(record) }
        do { try writeFileAtomically(path(id), Array(JSONEncoder().encode(log.records))) } catch {
            node.logger.warning("cannot write a log of connections", metadata: ["vm": "\(id)", "error": "\(error)"])
        }
    }

    private func read(_ id: MachineID) -> [ConnectionRecord] {
        // A log that is missing or damaged begins again.
        (try? JSONDecoder().decode([ConnectionRecord].self, from: Data(readFile(path(id), limit: 4 << 20)))) ?? []
    }

    private func path(_ id: MachineID) -> String { "\(node.layout.logs(id))/connections.json" }
}
