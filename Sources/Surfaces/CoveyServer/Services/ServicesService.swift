internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Services`.
struct ServicesService: Covey_V1_Services.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Services",
        [
            RPC("Create", .tenant((.service, .create), (.vm, .create)), .post("services")),
            RPC("Get", .tenant((.service, .read)), .get("services/{name}")),
            RPC("List", .tenant((.service, .read)), .get("services")),
            RPC("Update", .tenant((.service, .change), (.vm, .create), (.vm, .use)), .patch("services/{name}")),
            RPC("Rollback", .tenant((.service, .change), (.vm, .create)), .post("services/{name}/rollback")),
            RPC("Delete", .tenant((.service, .delete), (.vm, .delete)), .delete("services/{name}")),
        ], models: [ModelForm(Covey_V1_ReplicatedService.self, ReplicatedService.init)])

    let context: ServiceContext
    private var services: Services { context.repositories.services }

    func create(request: Covey_V1_CreateServiceRequest, context call: ServerContext) async throws
        -> Covey_V1_ReplicatedService
    {
        let tenant = try Tenant(named: request.tenant)
        let requestID = context.requestID(request.requestID)
        if let first = try await services.result(of: requestID, "create", request.name, in: tenant) {
            return .init(first)
        }
        let options = try MachineRequest(template: request.vm)
        try await services.checkFree(request.name, in: tenant)
        try await context.repositories.nodes.require(.services)
        let templates = TemplateResolution(context: context, tenant: tenant, requestID: requestID)
        let template = try await templates.resolve(options)
        let version = ServiceVersion(
            number: 1, machine: template, imageDigest: try await templates.imageDigest(of: template))
        let metadata = Metadata(
            id: context.ids.next(ReplicatedService.self), name: request.name, tenant: "\(tenant)",
            labels: options.labels,
            createdAt: context.repositories.now())
        var service = ReplicatedService(
            metadata: metadata, spec: ServiceSpec(replicas: 1, current: version), status: ServiceStatus())
        try ServiceSettings(request.settings).apply(to: &service.spec)
        try await ServiceAdmission(context: context, tenant: tenant).check(service, after: nil)
        return .init(try await services.create(service, requestID: requestID))
    }

    func get(request: Covey_V1_GetServiceRequest, context call: ServerContext) async throws
        -> Covey_V1_ReplicatedService
    {
        .init(try await service(request.tenant, request.name))
    }

    func list(request: Covey_V1_ListServicesRequest, context call: ServerContext) async throws
        -> Covey_V1_ListServicesResponse
    {
        let found = try await services.list(Tenant(named: request.tenant), labels: request.labels)
        let page = try Page(found.items, size: request.pageSize, token: request.pageToken) { $0.metadata.name }
        return .with {
            $0.items = page.items.map { .init($0) }
            $0.nextPageToken = page.next
        }
    }

    func update(request: Covey_V1_UpdateServiceRequest, context call: ServerContext) async throws
        -> Covey_V1_ReplicatedService
    {
        let tenant = try Tenant(named: request.tenant)
        let change = try ServiceChange(request)
        var found = try await service(request.tenant, request.name)
        guard change != ServiceChange() else {
            throw CoveyError(
                .invalid, "the request changes nothing", remedy: "covey service update --help lists the settings")
        }
        let requestID = context.requestID(request.requestID)
        let templates = TemplateResolution(
            context: context, tenant: tenant, requestID: requestID, dryRun: request.dryRun)
        func apply(to service: inout ReplicatedService) async throws {
            let before = service
            try checkUse(of: before, in: tenant)
            try change.settings.apply(to: &service.spec)
            let template = try await templates.apply(change, to: before.template)
            service.metadata.labels = template.metadata.labels
            if change.force || template.spec != before.spec.current.machine {
                service.beginVersion(of: template.spec, imageDigest: try await templates.imageDigest(of: template.spec))
            }
            try await ServiceAdmission(context: context, tenant: tenant).check(service, after: before)
        }
        guard request.dryRun else {
            return .init(try await services.change(found.metadata, "update", requestID: requestID, change: apply))
        }
        try await apply(to: &found)
        return .init(found)
    }

    func rollback(request: Covey_V1_RollbackServiceRequest, context call: ServerContext) async throws
        -> Covey_V1_ReplicatedService
    {
        let tenant = try Tenant(named: request.tenant)
        let found = try await service(request.tenant, request.name)
        let changed = try await services.change(
            found.metadata, "rollback", requestID: context.requestID(request.requestID)
        ) { service in
            let before = service
            try checkUse(of: service, in: tenant)
            try service.rollBack()
            try await context.checkCopy(service.spec.current.machine, in: tenant)
            try await ServiceAdmission(context: context, tenant: tenant).check(service, after: before)
        }
        return .init(changed)
    }

    func delete(request: Covey_V1_DeleteServiceRequest, context call: ServerContext) async throws
        -> Covey_V1_ReplicatedService
    {
        let found = try await service(request.tenant, request.name)
        let requestID = context.requestID(request.requestID)
        return .init(
            try await services.change(found.metadata, "delete", requestID: requestID) { $0.spec.deleting = true })
    }

    private func service(_ tenant: String, _ name: String) async throws -> ReplicatedService {
        guard !name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a service") }
        return try await services.get(Tenant(named: tenant), name)
    }

    private func checkUse(of service: ReplicatedService, in tenant: Tenant) throws {
        try context.checkUse(of: service.spec.current.machine, "service \(service.metadata.name)", in: tenant)
    }
}
