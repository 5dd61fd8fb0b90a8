internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem

/// Brings a build's result into Covey. Only the layers that the tenant lacks leave the builder.
struct BuildImport: Sendable {
    private static let reportEvery = 16 << 20

    let id: ContentDigest
    let engine: BuilderEngine
    let report: @Sendable (String) async throws -> Void

    private var client: CoveyClient { engine.client }

    func run() async throws -> Image {
        try await report("Importing the new layers")
        return try await exclusively {
            let images = try await client.images.list().filter { $0.status.state == .ready }
            if let same = images.first(where: { $0.contentKey == "\(id)" }) { return same }
            let layers = images.flatMap { $0.status.origin?.layers ?? [] }.map { ($0.digest, $0.size.bytes) }
            do { return try await add(without: Dictionary(layers) { first, _ in first }) } catch let error as CoveyError
                where error.code == .corrupt
            {
                // A layer is on another node, or has just been deleted.
                return try await add(without: [:])
            }
        }
    }

    /// The receiver's port serves one import at a time. The lock ends with this process.
    private func exclusively(_ body: @escaping @Sendable () async throws -> Image) async throws -> Image {
        let (grants, grant) = AsyncStream.makeStream(of: Void.self)
        let result = Guarded(Image?.none)
        let lock = Program(arguments: [
            "/bin/sh", "-c", "exec 3>/run/import.lock; flock -w 3600 3 && echo && exec sleep infinity",
        ])
        try await untilFirst {
            _ = try await client.execs.run(Builder.name, lock, source: ExecSource()) {
                if case .stdout = $0 { grant.yield() }
            }
        } or: {
            for await _ in grants.prefix(1) {
                let image = try await body()
                result.use { $0 = image }
            }
        }
        guard let image = result.use({ $0 }) else {
            throw CoveyError(
                .unavailable, "the builder has stopped, or is busy with another image", remedy: Builder.logHint)
        }
        return image
    }

    private func add(without known: [String: Int64]) async throws -> Image {
        try await client.images.add { write in
            let total = Guarded(0)
            let receiver = ImageReceiver(id, known: known) { bytes in
                try await write(bytes)
                let before = total.use { exchange(&$0, with: $0 + bytes.count) }
                guard before % Self.reportEvery + bytes.count >= Self.reportEvery else { return }
                try await report("Imported \(ByteCount(Int64(before + bytes.count)).rounded)")
            }
            try await untilFirst {
                try await withDeadline(.seconds(3600), "importing the built image") { try await push(to: receiver) }
            } or: {
                try await client.streams.serve(Builder.name, at: .port(ImageReceiver.port)) { connection, first in
                    // dockerd tries TLS first.
                    guard first.first != 0x16 else { return }
                    var request = try await MessageReader(first: first, connection.read)
                    try await connection.write(receiver.respond(to: &request).encoded())
                    try await connection.close()
                }
            }
            try await report("Creating the image's disk")
        }
    }

    private func push(to receiver: ImageReceiver) async throws {
        try await engine.call("POST /images/\(id)/tag?repo=\(ImageReceiver.repository)&tag=\(id.hex)")
        var tail: [UInt8] = []
        for attempt in 0..<4 where !receiver.isComplete {
            // Nothing says when the guest has begun to listen.
            try await Task.sleep(for: .seconds(attempt))
            let request = "POST /images/\(ImageReceiver.repository)/push?tag=\(id.hex)"
            try await engine.send(request, headers: [("X-Registry-Auth", "e30=")]) { response, _ in
                while let part = try await response.next() { tail = (tail + part).suffix(4096) }
            }
        }
        guard !receiver.isComplete else { return }
        let reason = tail.split(separator: 10).last.flatMap { JSONValue(bytes: $0) }?["error"]?.text
        throw CoveyError(
            .failure, "the builder cannot send the image: \(reason ?? "no reason given")", remedy: Builder.logHint)
    }
}
