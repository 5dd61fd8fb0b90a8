internal import CoveyAPI
package import CoveyModel
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient { package var tasks: TaskClient { TaskClient(client: self) } }

/// Tasks.
package struct TaskClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Tasks.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// Queues a task, or creates an array or a schedule.
    package func submit(_ wish: TaskRequest, steps: RunSteps = RunSteps(), requestID: String = CoveyClient.requestID())
        async throws -> BatchTask
    {
        var request = Covey_V1_SubmitTaskRequest(wish, tenant: tenant, requestID: requestID)
        request.vm.steps = steps
        return try await client.repeatable { [request] in
            try BatchTask(try await rpc.submit(request, options: client.options(for: steps)))
        }
    }

    /// A task by name or id.
    package func get(_ name: String) async throws -> BatchTask {
        try await client.repeatable { try BatchTask(try await rpc.get(reference(name), options: options)) }
    }

    /// The submitted tasks, or the children of one, by name.
    package func list(of parent: String? = nil) async throws -> [BatchTask] {
        try await client.pages { token in
            var request = Covey_V1_ListTasksRequest.with { ($0.tenant, $0.pageToken) = (tenant, token) }
            if let parent { request.parent = parent }
            let answer = try await rpc.list(request, options: options)
            return (try answer.items.map { try BatchTask($0) }, answer.nextPageToken)
        }
    }

    /// The tenant's running and queued tasks.
    package func count() async throws -> TaskCounts {
        let answer = try await client.repeatable { try await rpc.count(.with { $0.tenant = tenant }, options: options) }
        var counts = TaskCounts()
        (counts.running, counts.queued) = (Int(answer.running), Int(answer.queued))
        return counts
    }

    /// Asks for the end of a task.
    package func cancel(_ name: String) async throws -> BatchTask {
        let request = change(name)
        return try await client.repeatable { try BatchTask(try await rpc.cancel(request, options: options)) }
    }

    /// Runs a failed or cancelled task again.
    package func retry(_ name: String) async throws -> BatchTask {
        let request = change(name)
        return try await client.repeatable { try BatchTask(try await rpc.retry(request, options: options)) }
    }

    /// Asks for the removal of a task.
    package func delete(_ name: String, force: Bool) async throws -> BatchTask {
        let requestID: String = CoveyClient.requestID()
        return try await client.deleting(name, id: \.metadata.id) { reference in
            let request: Covey_V1_DeleteTaskRequest = .with {
                $0.tenant = tenant
                $0.requestID = requestID
                $0.name = reference
                $0.force = force
            }
            return try BatchTask(try await rpc.delete(request, options: options))
        } readFirst: {
            try await get(name)
        }
    }

    /// Waits until something holds of a task, also across restarts and elections. Returns nil if it is removed first.
    package func wait(_ id: TaskID, until holds: @escaping @Sendable (BatchTask) -> Bool) async throws
        -> BatchTask?
    {
        try await client.reconnecting(includingStore: true) {
            do {
                return try await client.once {
                    try await rpc.watch(reference("\(id)"), options: streamOptions) { response in
                        for try await message in response.messages {
                            client.outage.end()
                            let task = try BatchTask(message)
                            if holds(task) { return task }
                        }
                        return nil
                    }
                }
            } catch let error as CoveyError where error.code == .notFound { return nil }
        }
    }

    /// An attempt's output from a position on. `output` is awaited.
    package func log(
        _ id: TaskID, attempt: Int, from start: TaskLogPosition, follow: Bool,
        output: @escaping @Sendable (TaskLogChunk) async throws -> Void
    ) async throws {
        let request = Covey_V1_TaskLogsRequest.with {
            ($0.tenant, $0.name, $0.attempt, $0.follow) = (tenant, "\(id)", Int64(attempt), follow)
            ($0.stdoutOffset, $0.stderrOffset) = (start.stdout, start.stderr)
        }
        try await client.once {
            try await rpc.logs(request, options: streamOptions) { response in
                for try await piece in response.messages {
                    try await output(TaskLogChunk(try LogChunk(piece.chunk), at: piece.offset))
                }
            }
        }
    }

    /// A path that an attempt has collected, as a tar archive. `output` is awaited.
    package func file(
        _ id: TaskID, attempt: Int, path: String, output: @escaping @Sendable ([UInt8]) async throws -> Void
    ) async throws {
        let request = Covey_V1_DownloadTaskFileRequest.with {
            ($0.tenant, $0.name, $0.attempt, $0.path) = (tenant, "\(id)", Int64(attempt), path)
        }
        try await client.once {
            try await rpc.download(request, options: streamOptions) { response in
                for try await piece in response.messages { try await output([UInt8](piece.data)) }
            }
        }
    }

    private func reference(_ name: String) -> Covey_V1_GetTaskRequest {
        .with { ($0.tenant, $0.name) = (tenant, name) }
    }

    private func change(_ name: String) -> Covey_V1_ChangeTaskRequest {
        .with { ($0.tenant, $0.requestID, $0.name) = (tenant, CoveyClient.requestID(), name) }
    }
}
