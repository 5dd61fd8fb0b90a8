internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem

/// Sends a pull's progress. Testcontainers for Java gives up after 30 s without any, so silent stages are reported too.
struct PullProgress: Sendable {
    private static let interval = Duration.seconds(2)

    private let call: Call
    private let seen = Guarded([String: OperationStage]())
    private let writing = Turns<Int>()

    init(_ call: Call) { self.call = call }

    func report<T: Sendable>(_ pull: (@escaping @Sendable (Operation) async throws -> Void) async throws -> T)
        async throws -> T
    {
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            group.addTask {
                while true {
                    // The stages of the disk have no progress of their own.
                    try await Task.sleep(for: Self.interval)
                    if let stage = seen.use({ $0["unpack"] }) { try await send("Extracting", "disk", stage) }
                }
            }
            do { return try await pull { try await note($0) } } catch let error as CoveyError
                where error.code == .unauthenticated
            {
                // A registry answers so for a repository that does not exist, and clients expect dockerd's words.
                throw CoveyError(
                    .notFound,
                    "pull access denied, repository does not exist or may require 'docker login': \(error.message)")
            }
        }
    }

    /// Nothing is sent before the manifest has arrived, so that a missing image is a 404.
    private func note(_ operation: Operation) async throws {
        for stage in operation.status.stages where seen.use({ $0.updateValue(stage, forKey: stage.name) }) != stage {
            if stage.name == "unpack" { try await send("Extracting", "disk", stage) }
            guard stage.name.hasPrefix("layer ") else { continue }
            try await send(
                stage.done == stage.total ? "Download complete" : "Downloading", String(stage.name.suffix(12)), stage)
        }
    }

    private func send(_ status: String, _ id: String, _ stage: OperationStage) async throws {
        try await writing.run(0) {
            try await call.emit(
                .fields([
                    "id": id, "status": status,
                    "progressDetail": ["current": stage.done ?? 0, "total": stage.total ?? 0],
                ]))
        }
    }
}
