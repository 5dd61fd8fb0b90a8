internal import CoveyAPI
internal import CoveyGuestProtocol
internal import CoveyModel
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf

/// Files in a VM.
struct FileService: Covey_V1_Files.SimpleServiceProtocol, APIService {
    private static let rule = MethodRule.tenant((.vm, .use))
    static let declaration = ServiceDeclaration(
        "covey.v1.Files",
        [
            RPC("Stat", rule, .get("vms/{name}/files/stat")),
            RPC("List", rule, .get("vms/{name}/files")),
            RPC("Read", rule, .get("vms/{name}/files/content", .download)),
            RPC("Write", rule, .put("vms/{name}/files/content", .upload)),
            RPC("MakeDirectory", rule, .post("vms/{name}/files/mkdir")),
            RPC("Move", rule, .post("vms/{name}/files/move")),
            RPC("Remove", rule, .delete("vms/{name}/files")),
            RPC("Watch", rule, .get("vms/{name}/files/watch", .events)),
            RPC("CreateWatcher", rule, .post("vms/{name}/watchers")),
            RPC("ReadWatcher", rule, .post("vms/{name}/watchers/{id}/read")),
            RPC("DeleteWatcher", rule, .delete("vms/{name}/watchers/{id}")),
        ])

    let context: ServiceContext

    func stat(request: Covey_V1_FileRequest, context call: ServerContext) async throws -> Covey_V1_FileEntry {
        try await FileCall(context, request, GuestFileRequest(.stat, request.path, user: request.user)).entry()
    }

    func list(request: Covey_V1_ListFilesRequest, context call: ServerContext) async throws
        -> Covey_V1_ListFilesResponse
    {
        var asked = GuestFileRequest(.list, request.path, user: request.user)
        asked.depth = max(request.depth, 1)
        var response = Covey_V1_ListFilesResponse()
        for reply in try await FileCall(context, request, asked).replies() {
            if case .entry(let entry) = reply { response.items.append(.init(entry)) } else { response.truncated = true }
        }
        return response
    }

    func read(
        request: Covey_V1_FileRequest, response: RPCWriter<Covey_V1_ReadFileResponse>, context call: ServerContext
    ) async throws {
        try await FileCall(context, request, GuestFileRequest(.read, request.path, user: request.user)).run { bytes in
            try await response.write(.with { $0.data = .init(bytes) })
        }
    }

    func write(request: RPCAsyncSequence<Covey_V1_WriteFileRequest, any Error>, context call: ServerContext)
        async throws -> Covey_V1_FileEntry
    {
        let reader = RequestReader(request)
        let first = try await reader.first()
        guard case .start(let start) = first.request else {
            throw CoveyError(.invalid, "a write stream must begin with a start message")
        }
        var asked = GuestFileRequest(.write, start.path, user: start.user)
        asked.attributes = start.attributes
        var upload = try await FileCall(context, first, asked)
        upload.content = reader.data(of: "a write stream") {
            if case .data(let data) = $0.request { data } else { nil }
        }
        return try await upload.entry()
    }

    func makeDirectory(request: Covey_V1_FileRequest, context call: ServerContext) async throws -> Covey_V1_FileEntry {
        try await FileCall(context, request, GuestFileRequest(.makeDirectory, request.path, user: request.user)).entry()
    }

    func move(request: Covey_V1_MoveFileRequest, context call: ServerContext) async throws -> Covey_V1_FileEntry {
        var asked = GuestFileRequest(.move, request.path, user: request.user)
        asked.argument = request.destination
        return try await FileCall(context, request, asked).entry()
    }

    func remove(request: Covey_V1_FileRequest, context call: ServerContext) async throws -> Covey_V1_RemoveFileResponse
    {
        _ = try await FileCall(context, request, GuestFileRequest(.remove, request.path, user: request.user)).replies()
        return .init()
    }

    func watch(
        request: Covey_V1_WatchFilesRequest, response: RPCWriter<Covey_V1_FileEvents>, context call: ServerContext
    ) async throws {
        try await FileCall(context, request, watching(request, .watch)).forEachBatch { replies in
            if replies.first == .ready { try await response.write(.init()) }
            if replies != [.ready] { try await response.write(events(replies)) }
        }
    }

    func createWatcher(request: Covey_V1_WatchFilesRequest, context call: ServerContext) async throws
        -> Covey_V1_FileWatcher
    {
        var asked = watching(request, .createWatcher)
        asked.argument = "\(context.ids.next(FileEvent.self))"
        _ = try await FileCall(context, request, asked).replies()
        return .with { $0.id = asked.argument }
    }

    func readWatcher(request: Covey_V1_FileWatcherRequest, context call: ServerContext) async throws
        -> Covey_V1_FileEvents
    {
        try await events(watcher(request, .readWatcher))
    }

    func deleteWatcher(request: Covey_V1_FileWatcherRequest, context call: ServerContext) async throws
        -> Covey_V1_FileWatcher
    {
        _ = try await watcher(request, .deleteWatcher)
        return .with { $0.id = request.id }
    }

    private func watching(_ request: Covey_V1_WatchFilesRequest, _ operation: GuestFileRequest.Operation)
        -> GuestFileRequest
    {
        var asked = GuestFileRequest(operation, request.path, user: request.user)
        (asked.depth, asked.allowsRemote) = (request.recursive ? .max : 1, request.allowRemote)
        return asked
    }

    private func watcher(_ request: Covey_V1_FileWatcherRequest, _ operation: GuestFileRequest.Operation) async throws
        -> [GuestFileReply]
    {
        guard let id = Identifier<FileEvent>(request.id) else { throw CoveyError.notFound("watcher", request.id) }
        var asked = GuestFileRequest(operation, "/", user: "0")
        asked.argument = "\(id)"
        return try await FileCall(context, request, asked).replies()
    }

    private func events(_ replies: [GuestFileReply]) throws -> Covey_V1_FileEvents {
        guard !replies.contains(.truncated) else {
            throw CoveyError(
                .failure, "there were too many changes, and some were not recorded",
                remedy: "list the directory again, and read the changes more often")
        }
        return .init(replies.compactMap { if case .event(let event) = $0 { event } else { nil } })
    }
}
