internal import CoveyAPI
package import CoveyModel
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient {
    /// The files of a VM. Relative paths start in the home directory of `user`, who owns what is created.
    package func files(of machine: String, user: String? = nil) -> FileClient {
        FileClient(client: self, name: machine, user: user ?? "")
    }
}

/// Calls of the Files service for one VM. The daemon sets their deadlines.
package struct FileClient: ServiceClient {
    let client: CoveyClient
    let name: String
    let user: String
    private var rpc: Covey_V1_Files.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    package func stat(_ path: String) async throws -> FileEntry {
        try await FileEntry(client.once { try await rpc.stat(request(path), options: streamOptions) })
    }

    package func list(_ path: String, depth: UInt32 = 1) async throws -> (entries: [FileEntry], isTruncated: Bool) {
        let request = Covey_V1_ListFilesRequest.with {
            ($0.tenant, $0.name, $0.path, $0.user, $0.depth) = (tenant, name, path, user, depth)
        }
        let answer = try await client.once { try await rpc.list(request, options: streamOptions) }
        return (try answer.items.map { try FileEntry($0) }, answer.truncated)
    }

    /// Reads a file, until `output` returns false.
    package func read(_ path: String, output: @escaping @Sendable ([UInt8]) async throws -> Bool) async throws {
        try await client.once {
            try await rpc.read(request(path), options: streamOptions) { response in
                for try await part in response.messages where try await !output([UInt8](part.data)) { return }
            }
        }
    }

    /// Writes what `input` returns until that is nil. If it throws, the file stays as it was.
    package func write(
        _ path: String, attributes: [String: String] = [:], input: @escaping @Sendable () async throws -> [UInt8]?
    ) async throws -> FileEntry {
        let start = Covey_V1_WriteFileStart.with {
            ($0.tenant, $0.name, $0.path, $0.user, $0.attributes) = (tenant, name, path, user, attributes)
        }
        var answer = Covey_V1_FileEntry()
        let feed = Feed()
        try await feed.telling {
            answer = try await client.once {
                try await rpc.write(options: streamOptions) { writer in
                    try await writer.write(.with { $0.start = start })
                    while let bytes = try await feed.read(input) {
                        try await writer.write(.with { $0.data = .init(bytes) })
                    }
                    try Task.checkCancellation()
                }
            }
        }
        return try FileEntry(answer)
    }

    package func makeDirectory(_ path: String) async throws -> FileEntry {
        try await FileEntry(client.once { try await rpc.makeDirectory(request(path), options: streamOptions) })
    }

    package func move(_ path: String, to destination: String) async throws -> FileEntry {
        let request = Covey_V1_MoveFileRequest.with {
            ($0.tenant, $0.name, $0.path, $0.user, $0.destination) = (tenant, name, path, user, destination)
        }
        return try await FileEntry(client.once { try await rpc.move(request, options: streamOptions) })
    }

    package func remove(_ path: String) async throws {
        _ = try await client.once { try await rpc.remove(request(path), options: streamOptions) }
    }

    /// Reports changes until it is cancelled. The first report is empty, and means that the watch has begun.
    package func watch(
        _ path: String, recursive: Bool, allowsRemote: Bool,
        report: @escaping @Sendable ([FileEvent]) async throws -> Void
    ) async throws {
        try await client.once {
            try await rpc.watch(watching(path, recursive, allowsRemote), options: streamOptions) { response in
                for try await batch in response.messages { try await report(batch.events()) }
            }
        }
    }

    /// Returns the id of a new watcher.
    package func createWatcher(_ path: String, recursive: Bool, allowsRemote: Bool) async throws -> String {
        try await client.once {
            try await rpc.createWatcher(watching(path, recursive, allowsRemote), options: streamOptions).id
        }
    }

    package func readWatcher(_ id: String) async throws -> [FileEvent] {
        try await client.once { try await rpc.readWatcher(watcher(id), options: streamOptions).events() }
    }

    package func deleteWatcher(_ id: String) async throws {
        _ = try await client.once { try await rpc.deleteWatcher(watcher(id), options: streamOptions) }
    }

    private func request(_ path: String) -> Covey_V1_FileRequest {
        .with { ($0.tenant, $0.name, $0.path, $0.user) = (tenant, name, path, user) }
    }

    private func watcher(_ id: String) -> Covey_V1_FileWatcherRequest {
        .with { ($0.tenant, $0.name, $0.id) = (tenant, name, id) }
    }

    private func watching(_ path: String, _ recursive: Bool, _ allowsRemote: Bool) -> Covey_V1_WatchFilesRequest {
        .with {
            ($0.tenant, $0.name, $0.path, $0.user) = (tenant, name, path, user)
            ($0.recursive, $0.allowRemote) = (recursive, allowsRemote)
        }
    }
}
