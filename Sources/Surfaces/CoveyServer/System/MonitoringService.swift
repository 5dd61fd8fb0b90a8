package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
package import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Monitoring`.
package struct MonitoringService: Covey_V1_Monitoring.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Monitoring",
        [
            RPC("Version", MethodRule(.authenticated), .get("version")),
            RPC("NodeFacts", .cluster((.node, .read)), .get("system/node")),
            RPC("ListNodes", .cluster((.node, .read)), .get("nodes")),
            RPC("NodeHistory", .cluster((.node, .read)), .get("nodes/{name}/history")),
            RPC("MachineHistory", .tenant((.vm, .read)), .get("vms/{name}/history")),
            RPC("Usage", .cluster((.node, .read)), .get("system/disk-usage")),
            RPC("Leaks", .cluster((.node, .read), (.vm, .read)), .get("system/leaks")),
            RPC("ListTrash", .cluster((.node, .read), (.vm, .read)), .get("system/trash")),
            RPC("PurgeLeak", .cluster((.node, .delete)), .delete("system/leaks/{id}")),
            RPC("RecoverLeak", .clusterAdmin, .post("system/leaks/{id}/recover")),
        ],
        models: [
            ModelForm(Covey_V1_DiskUsage.self, DiskUsage.init), ModelForm(Covey_V1_Leak.self, Leak.init),
            ModelForm(Covey_V1_Node.self, Node.init), ModelForm(Covey_V1_UsageSample.self, UsageSample.init),
            ModelForm(Covey_V1_VersionResponse.self, DaemonVersion.init),
        ])

    let context: ServiceContext

    package func version(
        request: Covey_V1_VersionRequest, context call: ServerContext
    ) async throws -> Covey_V1_VersionResponse {
        var version = context.settings.version
        if !Caller.acting.may(Permission(.node, .read), in: nil) { version.root = nil }
        return Covey_V1_VersionResponse(version)
    }

    package func nodeFacts(
        request: Covey_V1_NodeFactsRequest, context call: ServerContext
    ) async throws -> Covey_V1_Node {
        var node: Node
        do {
            // Who asks what is wrong does not wait for a store that has long been gone.
            node = try await withDeadline(.seconds(5), "reading from the store") { [context] in
                try await context.repositories.nodes.get(context.settings.node)
            }
            context.lastNode.set(node)
        } catch let error as CoveyError where error.code == .unavailable || error.code == .deadline {
            // Whoever asks what is wrong is told just then.
            guard let last = context.lastNode.node else { throw error }
            node = last
        }
        for condition in context.storeConditions() { node.status.conditions.set(condition) }
        return Covey_V1_Node(node)
    }

    package func listNodes(
        request: Covey_V1_ListNodesRequest, context call: ServerContext
    ) async throws -> Covey_V1_ListNodesResponse {
        let nodes = try await context.listNodes().filter { $0.metadata.has(request.labels) }
        let page = try Page(nodes, size: request.pageSize, token: request.pageToken) { $0.metadata.name }
        return .with { ($0.items, $0.nextPageToken) = (page.items.map { .init($0) }, page.next) }
    }

    package func nodeHistory(request: Covey_V1_NodeHistoryRequest, context call: ServerContext) async throws
        -> Covey_V1_UsageHistory
    {
        let node = try await node(named: request.name)
        return .init(try await context.bounded("reading the usage history") { try await $0.history(on: node, of: nil) })
    }

    package func machineHistory(request: Covey_V1_MachineHistoryRequest, context call: ServerContext) async throws
        -> Covey_V1_UsageHistory
    {
        let machine = try await context.machine(request.tenant, request.name)
        guard let node = machine.status.node else { return .init() }
        return .init(
            try await context.bounded("reading the usage history") { try await $0.history(on: node, of: machine) })
    }

    package func leaks(
        request: Covey_V1_LeaksRequest, context call: ServerContext
    ) async throws -> Covey_V1_LeaksResponse {
        let node = context.settings.node
        let leaks = try await context.bounded("listing quarantined resources") { try await $0.leaks(on: node) }
        var response = Covey_V1_LeaksResponse()
        response.items = leaks.map { Covey_V1_Leak($0) }
        return response
    }

    package func listTrash(request: Covey_V1_ListTrashRequest, context call: ServerContext) async throws
        -> Covey_V1_LeaksResponse
    {
        let node = try await node(named: request.node)
        let entries = try await context.bounded("listing the trash") { try await $0.trash(on: node) }
        let name = try await context.repositories.nodes.name(of: node)
        var response = Covey_V1_LeaksResponse()
        response.items = entries.map { entry in
            var message = Covey_V1_Leak(entry)
            message.node = name
            return message
        }
        return response
    }

    package func usage(
        request: Covey_V1_UsageRequest, context call: ServerContext
    ) async throws -> Covey_V1_UsageResponse {
        let pruning = ImagePruning(context)
        let images: [Image]
        do { images = try await pruning.unneeded(nil, all: true) } catch let error as CoveyError
            where error.code == .corrupt
        { images = [] }
        let usage = try await pruning.usage(without: images)
        var response = Covey_V1_UsageResponse()
        response.items = usage.figures.filter { $0.kind != .trash }.map { Covey_V1_DiskUsage($0) }
        if let trash = usage.figures.first(where: { $0.kind == .trash }) { response.trash = Covey_V1_DiskUsage(trash) }
        return response
    }

    package func purgeLeak(
        request: Covey_V1_PurgeLeakRequest, context call: ServerContext
    ) async throws -> Covey_V1_PurgeLeakResponse {
        guard !request.id.isEmpty else {
            throw CoveyError(.invalid, "the request does not specify a resource to purge")
        }
        let node = try await node(named: request.node)
        let id = request.id
        try await context.bounded("purging \(id)") { try await $0.purge(on: node, leak: id) }
        return Covey_V1_PurgeLeakResponse()
    }

    package func recoverLeak(
        request: Covey_V1_RecoverLeakRequest, context call: ServerContext
    ) async throws -> Covey_V1_RecoverLeakResponse {
        let node = try await node(named: request.node)
        let id = request.id
        guard !id.isEmpty else { throw CoveyError(.invalid, "the request does not specify the data to recover") }
        let tenant = request.hasNewTenant ? try Tenant(request.newTenant) : nil
        let recovered = try await context.bounded("recovering \(id)") {
            try await $0.recover(on: node, leak: id, as: request.hasNewName ? request.newName : nil, in: tenant)
        }
        return .with { $0.resource = .init(recovered) }
    }

    /// Empty is this one.
    private func node(named name: String) async throws -> NodeID {
        name.isEmpty ? context.settings.node : try await context.repositories.nodes.get(named: name).metadata.id
    }
}
