import CoveyAPI
import CoveyControl
import CoveyModel
import CoveyRepositories
import GRPCCore
import Logging
import Testing

@testable import CoveyServer

/// The service `web` on an ``AgentCluster`` whose controllers run.
struct ServiceCalls: Sendable {
    let cluster: AgentCluster

    private var repositories: Repositories { cluster.repositories }

    static func with(_ body: @escaping @Sendable (ServiceCalls, AgentCluster) async throws -> Void) async throws {
        try await AgentCluster.with { cluster in
            let controllers = Controllers(
                cluster.repositories, node: cluster.a.id, isShared: false, timeout: 11, now: AgentCluster.now,
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                group.addTask { try await controllers.run() }
                try await body(ServiceCalls(cluster: cluster), cluster)
            }
        }
    }

    func create(replicas: Int, _ change: (inout MachineRequest) -> Void = { _ in }) async throws {
        var request = MachineRequest(image: "base")
        request.networks = []
        request.program = Program(arguments: ["sleep"])
        change(&request)
        var settings = ServiceSettings()
        settings.replicas = replicas
        settings.minReady = .zero
        settings.drainTimeout = .zero
        var message = Covey_V1_CreateServiceRequest()
        message.name = "web"
        message.settings = .init(settings)
        message.vm = .init(request, tenant: "", requestID: "")
        try await call { try await $0.create(request: message, context: $1) }
    }

    func update(_ body: (inout ServiceChange) -> Void) async throws {
        var change = ServiceChange()
        body(&change)
        var message = Covey_V1_UpdateServiceRequest(change)
        message.name = "web"
        try await call { try await $0.update(request: message, context: $1) }
    }

    func get() async throws -> ReplicatedService { try await repositories.services.get(.standard, "web") }

    /// The replicas by their slots, once the service is complete.
    @discardableResult
    func settled() async throws -> [VirtualMachine] {
        try await until {
            let service = try await get()
            return service.status.phase == .running && service.status.observedGeneration == service.metadata.generation
        }
        return try await repositories.serviceReplicas.list(of: get().metadata.id).sorted {
            $0.metadata.name < $1.metadata.name
        }
    }

    private func call(_ body: (ServicesService, ServerContext) async throws -> Covey_V1_ReplicatedService) async throws
    {
        try await withServerContextRPCCancellationHandle { handle in
            let method = Covey_V1_Services.Method.Create.descriptor
            _ = try await body(
                ServicesService(context: cluster.context),
                ServerContext(descriptor: method, remotePeer: "", localPeer: "", cancellation: handle))
        }
    }
}
