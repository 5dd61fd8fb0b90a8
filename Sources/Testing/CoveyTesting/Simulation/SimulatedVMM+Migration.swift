internal import CoveyModel
internal import CoveySystem
package import CoveyVMM
internal import FoundationEssentials

/// The guest's number and its disks' first sectors travel in one message. The target reads the rest from the source's files.
extension SimulatedVMM: MigratingVMM {
    private struct Message: Codable {
        let guest: Int?
        let disks: [String: SimulatedDisk]
    }

    private static let reactor = Result { try Reactor() }

    private static let pool = BlockingPool("simulated")

    private var disks: [DiskPlan] { host.processes[handle.processName]?.writableDisks ?? [] }

    package func writableDisks() throws -> [String: Int64] {
        try disks.reduce(into: [:]) { $0[$1.serial] = try host.processes[handle.processName]?.size(of: $1) }
    }

    package func beginSending(_ serials: [String]) throws -> LiveTransfer {
        try transfer { [self] stream, report in
            try host.check("mirror")
            stopCPUs()
            report(.stopped(at: .now))
            let disks = try disks.reduce(into: [:]) { $0[$1.serial] = try SimulatedDisk($1) }
            try await stream.write(
                Array(try JSONEncoder().encode(Message(guest: host.keep(handle.processName), disks: disks))))
        }
    }

    package func abortSending() async throws { try await resume() }

    package func beginReceiving(_ serials: [String]) throws -> LiveTransfer {
        try transfer { [self] stream, _ in
            let message = try JSONDecoder().decode(Message.self, from: Data(try await stream.read()))
            try host.check("load")
            guard let guest = message.guest.flatMap(host.kept) else { throw CoveyError(.corrupt, "no guest was sent") }
            for disk in disks {
                let file = try openFile(disk.path, .writeOnly)
                try await message.disks[disk.serial]?.read(on: Self.pool) {
                    try SparseFile.write($1, to: file.raw, at: $0)
                }
            }
            host.change { $0.processes[self.handle.processName]?.guest = guest }
        }
    }

    private func transfer(
        _ body: @escaping @Sendable (ByteStream, @Sendable (LiveTransfer.Progress) -> Void) async throws -> Void
    ) throws -> LiveTransfer {
        var pair = try socketPair()
        let reactor = try Self.reactor.get()
        let (outer, inner) = (
            try ByteStream(pair.takeFirst(), reactor: reactor), try ByteStream(pair.takeSecond(), reactor: reactor)
        )
        return LiveTransfer(channels: [outer]) { try await body(inner, $0) }
    }
}
