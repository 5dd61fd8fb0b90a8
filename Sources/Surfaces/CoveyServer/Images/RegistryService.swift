package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import Crypto
internal import FoundationEssentials
package import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Registries`.
package struct RegistryService: Covey_V1_Registries.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Registries",
        [
            RPC("Pull", .tenant((.image, .create)), .post("images")),
            RPC("Export", .tenant((.image, .use)), .get("images/{name}/export", .download)),
            RPC("Push", .tenant((.image, .use)), .post("images/{name}/push")),
            RPC("CheckLogin", .tenant((.image, .use)), .post("registries/check-login")),
        ])

    let context: ServiceContext

    package func pull(
        request: Covey_V1_PullImageRequest, context call: ServerContext
    ) async throws -> Covey_V1_ImageMutation {
        if let entry = CatalogPull(context).entry(named: request.reference) {
            let made = try await CatalogPull(context).image(
                entry, tenant: try Tenant(named: request.tenant), name: request.hasName ? request.name : "\(entry)",
                labels: request.labels, requestID: context.requestID(request.requestID))
            return mutation(made.image, made.operation)
        }
        let reference = try ImageReference(request.reference).withTag
        let name = request.hasName ? request.name : reference.familiar
        try Names.checkImage(name)
        try context.validation.check(labels: request.labels)
        let tenant = try Tenant(named: request.tenant)
        let requestID = context.requestID(request.requestID)
        if let there = try await present(tenant, name, reference) { return there }
        let node = context.settings.node
        let credentials = request.hasCredentials ? RegistryCredentials(request.credentials) : nil
        let access = credentials == nil ? nil : RegistryService.access(tenant, requestID)
        if let credentials, let access {
            try await context.bounded("storing credentials on the node") { gateway in
                try await gateway.keep(on: node, credentials, as: access)
            }
        }
        do {
            let pull = RegistryPull(
                reference: reference.canonical, plainHTTP: request.plainHTTP, access: access,
                reach: try await context.reach(in: tenant))
            let made = try await context.repositories.images.create(
                tenant, name: name, labels: request.labels,
                spec: ImageSpec(source: .registry(pull: pull), architecture: context.settings.architecture),
                node: node, requestID: requestID)
            switch made.image.status.state {
            case .pending, .building: break
            case .ready, .failed, .deleting: try await forget(access)
            }
            return mutation(made.image, made.operation)
        } catch {
            try await forget(access)
            guard let conflict = error as? CoveyError, conflict.code == .conflict, conflict.remedy == nil else {
                throw error
            }
            // Another request was faster.
            if let there = try await present(tenant, name, reference) { return there }
            throw conflict
        }
    }

    package func export(
        request: Covey_V1_ExportImageRequest, response: RPCWriter<Covey_V1_ExportImageResponse>,
        context call: ServerContext
    ) async throws {
        var (origin, node) = try await layers(request.tenant, request.name)
        if request.hasReference {
            origin.reference = request.reference.isEmpty ? "" : try ImageReference(request.reference).canonical
        }
        if request.hasBlob {
            guard origin.blobs.contains(request.blob) else { throw CoveyError.notFound("blob", request.blob) }
            if node != context.settings.node { try await context.repositories.nodes.require(.containers) }
        }
        try await context.gateway.export(on: node, origin, blob: ContentDigest(request.blob)) { bytes in
            try await response.write(.with { $0.data = Data(bytes) })
        }
    }

    package func push(request: Covey_V1_PushImageRequest, context call: ServerContext) async throws
        -> Covey_V1_PushImageResponse
    {
        let (origin, node) = try await layers(request.tenant, request.name)
        let target = RegistryPull(
            reference: try ImageReference(request.reference).canonical, plainHTTP: request.plainHTTP,
            reach: try await context.reach(in: Tenant(named: request.tenant)))
        try await context.gateway.push(
            on: node, origin, to: target, request.hasCredentials ? RegistryCredentials(request.credentials) : nil)
        return .with { $0.digest = origin.manifestDigest }
    }

    /// An image's blobs, and the node that has them.
    private func layers(_ tenant: String, _ name: String) async throws -> (ImageOrigin, NodeID) {
        let image = try await ImageService(context: context).image(tenant, name)
        let resource = ResourceReference("image", image.metadata.name)
        guard let origin = image.status.origin else {
            throw CoveyError(
                .unsupported, "\(resource) has no layers",
                remedy: "use covey image export or covey image push, which convert it first", resource: resource)
        }
        return (origin, image.status.node ?? context.settings.node)
    }

    package func checkLogin(
        request: Covey_V1_CheckLoginRequest, context call: ServerContext
    ) async throws -> Covey_V1_CheckLoginResponse {
        let node = context.settings.node
        let (registry, plainHTTP) = (request.registry, request.plainHTTP)
        let credentials = RegistryCredentials(request.credentials)
        let reach = try await context.reach(in: try Tenant(named: request.tenant))
        try await context.gateway.checkLogin(
            on: node, registry: registry, plainHTTP: plainHTTP, reach: reach, credentials)
        return Covey_V1_CheckLoginResponse()
    }

    /// The answer for an image that is there, or on its way, under the name; nil where there is none.
    private func present(
        _ tenant: Tenant, _ name: String, _ reference: ImageReference
    ) async throws -> Covey_V1_ImageMutation? {
        guard let image = try await ifFound({ try await context.repositories.images.get(tenant, name) }) else {
            return nil
        }
        guard image.metadata.name == name else { return nil }
        guard case .registry(let pull) = image.spec.source, pull.reference == reference.canonical else {
            throw CoveyError(
                .conflict, "a different image named \(name) already exists",
                remedy: "use another --name, or remove the existing image: covey image rm \(name)",
                resource: ResourceReference("image", name))
        }
        let operations = try await context.repositories.operations.list(tenant).items
        let id = image.metadata.id.description
        return mutation(image, operations.first { $0.spec.targetID == id && !$0.status.state.isFinal })
    }

    private func forget(_ access: String?) async throws {
        guard let access else { return }
        let node = context.settings.node
        try await context.bounded("removing credentials from the node") { gateway in
            try await gateway.forget(on: node, access: access)
        }
    }

    /// Under what a request's credentials are kept: nobody else's request has the same.
    private static func access(_ tenant: Tenant, _ requestID: String) -> String {
        SHA256.hash(data: Array("\(tenant)/\(requestID)".utf8)).hexadecimal
    }

    private func mutation(_ image: Image, _ operation: Operation?) -> Covey_V1_ImageMutation {
        var answer = Covey_V1_ImageMutation()
        answer.image = Covey_V1_Image(image)
        if let operation { answer.operation = Covey_V1_Operation(operation) }
        return answer
    }
}
