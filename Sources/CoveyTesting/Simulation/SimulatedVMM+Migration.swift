internal import CoveyModel
internal import CoveySystem
package import CoveyVMM
internal import FoundationEssentials

/// The guest's number and the first bytes of its disks travel in one message.
extension SimulatedVMM: MigratingVMM {
    private struct Message: Codable {
        let guest: Int?
        let disks: [String: [UInt8]]
    }

    private static let reactor = Result { try Reactor() }

    private var paths: [String: String] {
        (host.processes[handle.processName]?.plan.disks ?? []).filter { !$0.readOnly }.reduce(into: [:]) {
            $0[$1.serial] = $1.path
        }
    }

    package func writableDisks() throws -> [String: Int64] { try paths.mapValues { try FileFacts($0).size } }

    package func beginSending(_ serials: [String]) throws -> LiveTransfer {
        try transfer { [self] stream, report in
            try host.check("mirror")
            stopCPUs()
            report(.stopped(at: .now))
            let disks = try paths.mapValues { Array(try readFile($0, limit: 1 << 30).prefix(64)) }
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
            for (serial, path) in paths {
                let file = try openFile(path, .writeOnly)
                try writeAll(file.raw, message.disks[serial] ?? [])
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
