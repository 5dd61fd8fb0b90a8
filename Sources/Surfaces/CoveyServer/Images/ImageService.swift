package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Images`.
package struct ImageService: Covey_V1_Images.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Images",
        [
            RPC("Build", .tenant((.image, .create)), .post("build/image")),
            RPC("Get", .tenant((.image, .read)), .get("images/{name}")),
            RPC("List", .tenant((.image, .read)), .get("images")),
            RPC("Register", .tenant((.image, .create)), .post("import/image", .upload)),
            RPC("Promote", .tenant((.image, .create), (.vm, .use)), .post("vms/{machine}/promote")),
            RPC("PullEntry", .tenant((.image, .create)), .post("catalog/pull")),
            RPC("Delete", .tenant((.image, .delete)), .delete("images/{name}")),
            RPC("Tag", .tenant((.image, .create), (.image, .read)), .post("images/{image}/tag")),
            RPC("Rename", .tenant((.image, .create), (.image, .delete)), .post("images/{image}/rename")),
            RPC("Prune", .tenant((.image, .delete)), .post("prune/images")),
            RPC("Share", .cluster((.image, .change)), .post("images/{name}/share")),
        ], models: [ModelForm(Covey_V1_Image.self, Image.init), ModelForm(Covey_V1_PrunedItem.self, PrunedItem.init)])

    private static let standardSuite = "bookworm"

    let context: ServiceContext

    package func build(
        request: Covey_V1_BuildImageRequest, context call: ServerContext
    ) async throws -> Covey_V1_ImageMutation {
        var source = try ImageSpec.Source(request.source)
        let name: String
        switch source {
        case .builtIn: name = request.hasName ? request.name : "busybox"
        case .debian(let suite, let options):
            if BuiltInImage(rawValue: request.name)?.covers(source) != true {
                try Caller.acting.require(
                    Permission(.hostBuild, .use), in: try Tenant(named: request.tenant), for: "building Debian",
                    remedy: "pull an image")
            }
            if options?.development == true { try await context.repositories.nodes.require(.sandboxes) }
            try check(suite: suite)
            try options?.check()
            name = request.hasName ? request.name : suite.isEmpty ? "debian" : "debian:\(suite)"
            if suite.isEmpty { source = .debian(suite: ImageService.standardSuite, options: options) }
        case .registry, .upload, .machine, .catalog:
            throw CoveyError(
                .invalid, "images cannot be built from this source", remedy: "use register, promote or pull")
        }
        try Names.checkImage(name)
        try context.validation.check(labels: request.labels)
        do {
            let made = try await context.repositories.images.create(
                try Tenant(named: request.tenant), name: name, labels: request.labels,
                spec: ImageSpec(source: source, architecture: context.settings.architecture),
                node: context.settings.node, requestID: context.requestID(request.requestID))
            return mutation(made.image, made.operation)
        } catch var error as CoveyError where error.code == .conflict && error.remedy == nil {
            error.remedy = "use another --name, or remove it first: covey image rm \(name)"
            throw error
        }
    }

    package func get(request: Covey_V1_GetImageRequest, context call: ServerContext) async throws -> Covey_V1_Image {
        Covey_V1_Image(try await image(request.tenant, request.name))
    }

    package func share(request: Covey_V1_ShareRequest, context call: ServerContext) async throws -> Covey_V1_Image {
        let image = try await image(request.tenant, request.name)
        try image.metadata.checkOwner(request.tenant, "image")
        return Covey_V1_Image(try await context.repositories.images.share(image, request.shared))
    }

    package func list(
        request: Covey_V1_ListImagesRequest, context call: ServerContext
    ) async throws -> Covey_V1_ListImagesResponse {
        let images = try await context.repositories.images.visible(to: try Tenant(named: request.tenant))
        let found = images.filter { $0.metadata.has(request.labels) }
        let page = try Page(found, size: request.pageSize, token: request.pageToken) { $0.metadata.name }
        return .with { ($0.items, $0.nextPageToken) = (page.items.map { .init($0) }, page.next) }
    }

    package func delete(
        request: Covey_V1_DeleteImageRequest, context call: ServerContext
    ) async throws -> Covey_V1_ImageMutation {
        let image = try await image(request.tenant, request.name)
        try image.metadata.checkOwner(request.tenant, "image")
        let id = image.metadata.id
        // The node looks again once the image is marked; most are told here, without its being marked at all.
        try await context.repositories.imageUses().check(image)
        let removed = try await context.repositories.images.requestRemoval(
            id, node: context.settings.node, requestID: context.requestID(request.requestID))
        return mutation(removed.image, removed.operation)
    }

    func image(_ tenant: String, _ name: String) async throws -> Image {
        guard !name.isEmpty else { throw CoveyError(.invalid, "the request does not specify an image") }
        return try await context.repositories.images.visible(to: try Tenant(named: tenant), name)
    }

    private func check(suite: String) throws(CoveyError) {
        let valid =
            suite.utf8.count <= 64
            && suite.utf8.allSatisfy { (97...122).contains($0) || (48...57).contains($0) || "-.".utf8.contains($0) }
            && suite.first != "-" && suite.first != "."
        guard valid else {
            throw CoveyError(
                .invalid, "\"\(suite)\" is not a valid Debian suite", remedy: "use one such as bookworm, trixie or sid")
        }
    }

    func mutation(_ image: Image, _ operation: Operation?) -> Covey_V1_ImageMutation {
        var answer = Covey_V1_ImageMutation()
        answer.image = Covey_V1_Image(image)
        if let operation { answer.operation = Covey_V1_Operation(operation) }
        return answer
    }
}

extension CoveyModel.Metadata {
    /// Errors: ``ErrorCode/denied`` if it is only shared with the request's tenant.
    func checkOwner(_ name: String, _ kind: String) throws(CoveyError) {
        guard tenant != (try Tenant(named: name).description) else { return }
        throw CoveyError(
            .denied, "\(kind) \(self.name) is shared by tenant \(tenant), which alone can change it",
            remedy: "to use another one, create your own with the same name",
            resource: ResourceReference(kind, self.name))
    }
}
