internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import HTTPTypes
internal import Logging

/// Relays builds to the builder. Each result is imported before the client hears that the build has ended.
enum BuildRoutes {
    static let all = [
        Route("POST /build", streams: true, build), Route("POST /grpc", streams: true, control),
        Route("POST /session", streams: true, session),
        Route("POST /build/prune", streams: true, prune),
    ]

    private static func request(_ call: Call, _ path: String) -> String {
        "POST /v\(DockerServer.version)/\(path)\((call.exchange.head.path ?? "").drop { $0 != "?" })"
    }

    /// The headers that dockerd reads.
    private static func headers(_ call: Call) -> [(String, String)] {
        call.exchange.headers.filter {
            $0.name.canonicalName.hasPrefix("x-") || [.contentType, .upgrade].contains($0.name)
        }.map { ($0.name.rawName, $0.value) }
    }

    private static func makeBuilder(_ call: Call, report: @escaping @Sendable (String) async throws -> Void) -> Builder
    {
        var builder: Builder = Builder(call.client, report: report)
        builder.pulls = { call.server.pullingBuilds.use { !$0.isEmpty } }
        return builder
    }

    private static func build(_ call: Call) async throws {
        let key: String = CoveyClient.requestID()
        if call.flag("pull") { call.server.pullingBuilds.use { _ = $0.insert(key) } }
        defer { call.server.pullingBuilds.use { _ = $0.remove(key) } }
        let names = try call.all("t").map { try ImageReference($0) }
        // A response that begins before the context has been read would end its upload.
        let builder = makeBuilder(call) { line in
            if call.exchange.hasBegun, !call.flag("q") { try await call.emit(.fields(["status": line])) }
        }
        try await call.withProgress {
            try await builder.run {
                let (id, closing) = try await builder.engine.send(request(call, "build"), headers: headers(call)) {
                    try await call.upload(to: $0)
                } read: { response, _ in
                    try await call.begin()
                    return try await forward(&response, to: call)
                }
                if let id { try await builder.images.collect(id, as: names) }
                for line in closing { try await call.exchange.stream(line, type: Call.json) }
            }
        }
    }

    /// Sends each line as a chunk, which clients rely on.
    ///
    /// - Returns: The image's id, nil if the build has failed; and the closing lines, which clients expect last.
    private static func forward(_ response: inout MessageReader, to call: Call) async throws -> (
        id: ContentDigest?, closing: [[UInt8]]
    ) {
        var held: [[UInt8]] = []
        var (pending, id) = ([UInt8](), ContentDigest?.none)
        while let part = try await response.next() {
            pending += part
            while let end = pending.firstIndex(of: 10) {
                let line = JSONValue(bytes: pending[..<end])
                let text =
                    line?["aux"]?["ID"]?.text
                    ?? (call.flag("q") ? line?["stream"]?.text?.filter { !$0.isNewline } : nil)
                id = line?["error"] == nil ? text.flatMap { ContentDigest($0) } ?? id : nil
                held.append(Array(pending[...end]))
                pending.removeSubrange(...end)
                let isClosing = ["Successfully built ", "Successfully tagged "].contains {
                    line?["stream"]?.text?.hasPrefix($0) == true
                }
                if isClosing, end < 1024, held.count < 1024 { continue }
                for line in exchange(&held, with: []) { try await call.exchange.stream(line, type: Call.json) }
            }
            guard pending.count <= HTTPLimits.output else {
                throw CoveyError(.failure, "the builder sent a line of more than 4 MiB")
            }
        }
        return (id, held)
    }

    private static func control(_ call: Call) async throws {
        let (builder, stream, tap) = (
            makeBuilder(call, report: { _ in }), RawStream(call.exchange, protocol: "h2c", type: "application/grpc"),
            Guarded(BuildKitTap())
        )
        let key: String = CoveyClient.requestID()
        defer { call.server.pullingBuilds.use { _ = $0.remove(key) } }
        defer { stream.close() }
        try await stream.open()
        try await stream.write(BuildKitTap.settings)
        do {
            try await builder.run {
                try await relay(call, "grpc", stream) { bytes in
                    let passed: [UInt8] = tap.use { $0.fromClient(bytes) }
                    if tap.use({ $0.asksToPull }) { call.server.pullingBuilds.use { _ = $0.insert(key) } }
                    return passed
                } inspect: { bytes in
                    for result in tap.use({ $0.fromBuilder(bytes) }) {
                        // An export to a file or a registry leaves no image.
                        guard
                            try await ifFound({ try await builder.engine.call("GET /images/\(result.id)/json") }) != nil
                        else { continue }
                        try await builder.images.collect(result.id, as: result.names)
                    }
                    return tap.use { $0.takeOutput() }
                }
            }
        } catch  where !Task.isCancelled {
            call.server.logger.warning("build failed", metadata: ["error": "\(error)"])
            try await stream.write(BuildKitTap.goAway(error.oneLine))
        }
    }

    private static func session(_ call: Call) async throws {
        let stream = RawStream(call.exchange, protocol: "h2c", type: "application/grpc")
        defer { stream.close() }
        try await Builder(call.client).start()
        try await relay(call, "session", stream, filter: \.self, inspect: { $0 })
    }

    private static func relay(
        _ call: Call, _ path: String, _ stream: RawStream, filter: @escaping @Sendable ([UInt8]) -> [UInt8],
        inspect: @escaping @Sendable ([UInt8]) async throws -> [UInt8]
    ) async throws {
        try await Builder(call.client).engine.send(request(call, path), headers: headers(call)) {
            response, connection in
            try await stream.open()
            try await untilFirst { [response] in
                var response = response
                while let bytes = try await response.next() { try await stream.write(inspect(bytes)) }
            } or: {
                while let bytes = try await stream.read() {
                    if let passed = filter(bytes).unlessEmpty { try await connection.write(passed) }
                }
            }
        }
    }

    private static func prune(_ call: Call) async throws {
        guard try await ifFound({ try await call.client.machines.get(Builder.name) }) != nil else {
            return try await call.reply(fields: ["SpaceReclaimed": 0])
        }
        let builder = Builder(call.client)
        try await builder.start()
        try await call.reply(builder.engine.call(request(call, "build/prune")))
    }
}
