internal import CoveyAPI
package import CoveyModel
internal import SwiftProtobuf

extension CoveyClient { package var services: ServicesClient { ServicesClient(client: self) } }

/// Replicated services.
package struct ServicesClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Services.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    package func create(_ name: String, _ settings: ServiceSettings, template: MachineRequest) async throws
        -> ReplicatedService
    {
        let request = Covey_V1_CreateServiceRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
            $0.settings = Covey_V1_ServiceSettings(settings)
            $0.vm = Covey_V1_CreateVirtualMachineRequest(template, tenant: "", requestID: "")
        }
        return try await client.repeatable { try ReplicatedService(try await rpc.create(request, options: options)) }
    }

    package func update(_ name: String, _ change: ServiceChange, dryRun: Bool = false) async throws -> ReplicatedService
    {
        var message = Covey_V1_UpdateServiceRequest(change)
        message.tenant = tenant
        message.requestID = CoveyClient.requestID()
        message.name = name
        message.dryRun = dryRun
        return try await client.repeatable { [message] in
            try ReplicatedService(try await rpc.update(message, options: options))
        }
    }

    package func list() async throws -> [ReplicatedService] {
        try await client.pages { token in
            let request = Covey_V1_ListServicesRequest.with {
                $0.tenant = tenant
                $0.pageToken = token
            }
            let answer = try await rpc.list(request, options: options)
            return (try answer.items.map { try ReplicatedService($0) }, answer.nextPageToken)
        }
    }

    package func get(_ name: String) async throws -> ReplicatedService {
        let request = Covey_V1_GetServiceRequest.with {
            $0.tenant = tenant
            $0.name = name
        }
        return try await client.repeatable { try ReplicatedService(try await rpc.get(request, options: options)) }
    }

    package func rollback(_ name: String) async throws -> ReplicatedService {
        let request = Covey_V1_RollbackServiceRequest.with {
            $0.tenant = tenant
            $0.requestID = CoveyClient.requestID()
            $0.name = name
        }
        return try await client.repeatable { try ReplicatedService(try await rpc.rollback(request, options: options)) }
    }

    package func delete(_ name: String) async throws -> ReplicatedService {
        let requestID: String = CoveyClient.requestID()
        return try await client.deleting(name, id: \.metadata.id) { reference in
            let request: Covey_V1_DeleteServiceRequest = .with {
                $0.tenant = tenant
                $0.requestID = requestID
                $0.name = reference
            }
            return try ReplicatedService(try await rpc.delete(request, options: options))
        } readFirst: {
            var service: ReplicatedService = try await get(name)
            service.spec.deleting = true
            return service
        }
    }
}
