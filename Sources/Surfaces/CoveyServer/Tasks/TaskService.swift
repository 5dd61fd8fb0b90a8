package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Tasks`.
package struct TaskService: Covey_V1_Tasks.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Tasks",
        [
            RPC("Submit", .tenant((.task, .create), (.vm, .create)), .post("tasks")),
            RPC("Get", .tenant((.task, .read)), .get("tasks/{name}")),
            RPC("List", .tenant((.task, .read)), .get("tasks")),
            RPC("Watch", .tenant((.task, .read)), .get("watch/tasks/{name}", .events)),
            RPC("Count", .tenant((.task, .read)), .get("task-counts")),
            RPC("Logs", .tenant((.task, .use)), .get("tasks/{name}/logs", .logs)),
            RPC("Download", .tenant((.task, .use)), .get("tasks/{name}/archive", .download)),
            RPC("Cancel", .tenant((.task, .change)), .post("tasks/{name}/cancel")),
            RPC("Retry", .tenant((.task, .change), (.vm, .create)), .post("tasks/{name}/retry")),
            RPC("Delete", .tenant((.task, .delete)), .delete("tasks/{name}")),
        ], models: [ModelForm(Covey_V1_Task.self, BatchTask.init)])

    let context: ServiceContext
    private var tasks: Tasks { context.repositories.tasks }

    package func submit(request: Covey_V1_SubmitTaskRequest, context call: ServerContext) async throws -> Covey_V1_Task
    {
        let tenant = try Tenant(named: request.tenant)
        var (request, vm) = (request, request.vm)
        // The name is the task's, which a VM may have too.
        vm.clearName()
        vm.dryRun = false
        if vm.image.isEmpty { vm.createVolumes = false }
        try RunMethod.task.check(MachineRequest(vm))
        vm = try await RunPreparation(context: context, tenant: tenant, call: call).prepare(vm)
        if vm.hasProgram { request.vm.program = vm.program }
        let submission = TaskSubmission(
            context: context, request: try TaskRequest(request), tenant: tenant,
            requestID: context.requestID(request.requestID))
        return Covey_V1_Task(try await submission.store())
    }

    package func get(request: Covey_V1_GetTaskRequest, context call: ServerContext) async throws -> Covey_V1_Task {
        Covey_V1_Task(try await task(request.tenant, request.name))
    }

    package func list(request: Covey_V1_ListTasksRequest, context call: ServerContext) async throws
        -> Covey_V1_ListTasksResponse
    {
        let parent = request.hasParent ? try await task(request.tenant, request.parent).metadata.name : nil
        let page = try await tasks.page(
            try Tenant(named: request.tenant), parent: parent, token: request.pageToken,
            limit: try Page<BatchTask>.size(request.pageSize))
        let found = page.tasks.filter { $0.metadata.has(request.labels) }
        return .with { ($0.items, $0.nextPageToken) = (found.map { Covey_V1_Task($0) }, page.next) }
    }

    package func watch(
        request: Covey_V1_GetTaskRequest, response: RPCWriter<Covey_V1_Task>, context call: ServerContext
    )
        async throws
    {
        let metadata = try await task(request.tenant, request.name).metadata
        for try await change in tasks.watch(metadata) {
            switch change {
            case .listed(let listing):
                guard let task = listing.items.first else { return }
                try await response.write(Covey_V1_Task(task))
            case .updated(let task): try await response.write(Covey_V1_Task(task))
            case .removed: return
            case .setAside: throw CoveyError(.corrupt, "the record of task \(metadata.name) cannot be read")
            }
        }
    }

    package func logs(
        request: Covey_V1_TaskLogsRequest, response: RPCWriter<Covey_V1_TaskLogsResponse>, context call: ServerContext
    ) async throws {
        let task = try await task(request.tenant, request.name)
        let attempt = try task.attempt(request.hasAttempt ? Int(request.attempt) : nil)
        guard let node = attempt.node else { return }
        let position = TaskLogPosition(stdout: max(request.stdoutOffset, 0), stderr: max(request.stderrOffset, 0))
        try await context.gateway.taskLog(on: node, task, attempt, from: position, follow: request.follow) { piece in
            try await response.write(
                .with { ($0.chunk, $0.offset) = (Covey_V1_LogsResponse(piece.chunk), piece.offset) })
        }
    }

    package func download(
        request: Covey_V1_DownloadTaskFileRequest, response: RPCWriter<Covey_V1_DownloadTaskFileResponse>,
        context call: ServerContext
    ) async throws {
        let task = try await task(request.tenant, request.name)
        let attempt = try task.attempt(request.hasAttempt ? Int(request.attempt) : nil)
        let index = try task.index(ofCollected: request.path, in: attempt)
        try await context.gateway.taskFile(on: attempt.node ?? context.settings.node, index, of: task, attempt) {
            bytes in
            try await response.write(.with { $0.data = .init(bytes) })
        }
    }

    package func cancel(request: Covey_V1_ChangeTaskRequest, context call: ServerContext) async throws -> Covey_V1_Task
    {
        Covey_V1_Task(try await tasks.cancel(try await task(request.tenant, request.name).metadata.id))
    }

    package func retry(request: Covey_V1_ChangeTaskRequest, context call: ServerContext) async throws -> Covey_V1_Task {
        let task = try await task(request.tenant, request.name)
        try await context.repositories.tenants.checkAdmissible(task.spec, in: try Tenant(named: request.tenant))
        return Covey_V1_Task(try await tasks.retry(task.metadata.id, requestID: context.requestID(request.requestID)))
    }

    package func delete(request: Covey_V1_DeleteTaskRequest, context call: ServerContext) async throws -> Covey_V1_Task
    {
        let task = try await task(request.tenant, request.name)
        let (name, status) = (task.metadata.name, task.status)
        guard request.force || task.spec.isAborted || status.openAttempt == nil && status.children?.active ?? 0 == 0
        else {
            throw CoveyError(
                .conflict, "task \(name) is running",
                remedy: "cancel it first (covey task cancel \(name)), or force the removal (covey task rm -f \(name))",
                resource: ResourceReference("task", name))
        }
        return Covey_V1_Task(try await tasks.cancel(task.metadata.id, deletes: true))
    }

    package func count(request: Covey_V1_CountTasksRequest, context call: ServerContext) async throws
        -> Covey_V1_CountTasksResponse
    {
        let counts = try await tasks.counts(try Tenant(named: request.tenant)).values.first ?? TaskCounts()
        return .with { ($0.running, $0.queued) = (Int64(counts.running), Int64(counts.queued)) }
    }

    private func task(_ tenant: String, _ name: String) async throws -> BatchTask {
        try await context.task(tenant, name)
    }
}
