package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import FoundationEssentials
package import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Kernels`.
package struct KernelService: Covey_V1_Kernels.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Kernels",
        [
            RPC("ImportKernel", .tenant((.kernel, .create)), .post("import/kernel", .upload)),
            RPC("Get", .tenant((.kernel, .read)), .get("kernels/{name}")),
            RPC("List", .tenant((.kernel, .read)), .get("kernels")),
            RPC("Delete", .tenant((.kernel, .delete)), .delete("kernels/{name}")),
            RPC("SetDefault", .tenant((.kernel, .change)), .post("kernels/{name}/default")),
            RPC("Share", .cluster((.kernel, .change)), .post("kernels/{name}/share")),
        ], models: [ModelForm(Covey_V1_Kernel.self, Kernel.init)])

    private static let debian = "debian"

    let context: ServiceContext

    package func importKernel(
        request: RPCAsyncSequence<Covey_V1_ImportKernelRequest, any Error>, context call: ServerContext
    ) async throws -> Covey_V1_KernelMutation {
        let reader = RequestReader(request)
        guard case .header(let header) = try await reader.first().request else {
            throw CoveyError(.invalid, "an import stream must begin with a header message")
        }
        switch header.source {
        case .debian:
            return try await importDebian(header)
        case .file(let path):
            let file = path.split(separator: "/").last.map { String($0) } ?? path
            guard !file.isEmpty, file.utf8.count <= 255 else {
                throw CoveyError(.invalid, "the name of the file to import is empty or longer than 255 bytes")
            }
            let name = try header.hasName ? header.name : KernelService.name(file: file)
            try Names.checkKernel(name)
            return try await spool(header, name: name, file: file, reader)
        case .catalog(let message):
            let reference = CatalogReference(message)
            try Caller.acting.check(reference, in: try Tenant(named: header.tenant))
            let entry = try await CatalogPull(context).kernel(reference)
            return try await create(
                header, name: entry.name, source: CatalogPull.source(entry, insecure: reference.insecure))
        case nil:
            throw CoveyError(.invalid, "the import does not specify a source", remedy: "use debian or a file")
        }
    }

    package func get(request: Covey_V1_GetKernelRequest, context call: ServerContext) async throws -> Covey_V1_Kernel {
        Covey_V1_Kernel(try await kernel(request.tenant, request.name))
    }

    package func list(
        request: Covey_V1_ListKernelsRequest, context call: ServerContext
    ) async throws -> Covey_V1_ListKernelsResponse {
        let kernels = try await context.repositories.kernels.visible(to: try Tenant(named: request.tenant))
        let page = try Page(kernels, size: request.pageSize, token: request.pageToken) { $0.metadata.name }
        return .with { ($0.items, $0.nextPageToken) = (page.items.map { .init($0) }, page.next) }
    }

    package func delete(
        request: Covey_V1_DeleteKernelRequest, context call: ServerContext
    ) async throws -> Covey_V1_KernelMutation {
        let kernel = try await kernel(request.tenant, request.name)
        try kernel.metadata.checkOwner(request.tenant, "kernel")
        let id = kernel.metadata.id
        try await context.repositories.services.checkUnused(kernel.metadata, kind: "kernel")
        let machines = try await context.repositories.machines.list().items.filter { $0.spec.usesKernel(id) }
        let snapshots = try await context.repositories.snapshots.list().items
            .filter { $0.spec.content.kernelID == id }
        let tasks = try await context.repositories.tasks.list().items
            .filter { $0.spec.machine.kernelID == id && !$0.status.phase.isFinal }
        let tenants = machines.map(\.metadata.tenant) + snapshots.map(\.metadata.tenant) + tasks.map(\.metadata.tenant)
        if tenants.contains(where: { $0 != kernel.metadata.tenant }) {
            throw CoveyError.usedByOtherTenant("kernel", kernel.metadata.name)
        }
        for (kind, names) in [
            ("vm", machines.map(\.metadata.name)), ("snapshot", snapshots.map(\.metadata.name)),
            ("task", tasks.map(\.metadata.name)),
        ] {
            guard let user = names.first else { continue }
            throw CoveyError(
                .conflict, "kernel \(kernel.metadata.name) is used by \(names.count) \(kind), such as \(user)",
                remedy: "remove them first: covey \(kind) rm \(user)",
                resource: ResourceReference("kernel", kernel.metadata.name))
        }
        let removed = try await context.repositories.kernels.requestRemoval(
            id, node: context.settings.node, requestID: context.requestID(request.requestID))
        return mutation(removed.kernel, removed.operation)
    }

    package func setDefault(
        request: Covey_V1_SetDefaultKernelRequest, context call: ServerContext
    ) async throws -> Covey_V1_Kernel {
        let kernel = try await kernel(request.tenant, request.name)
        try kernel.metadata.checkOwner(request.tenant, "kernel")
        return Covey_V1_Kernel(try await context.repositories.kernels.setDefault(kernel.metadata.id))
    }

    package func share(request: Covey_V1_ShareRequest, context call: ServerContext) async throws -> Covey_V1_Kernel {
        let kernel = try await kernel(request.tenant, request.name)
        try kernel.metadata.checkOwner(request.tenant, "kernel")
        return Covey_V1_Kernel(try await context.repositories.kernels.share(kernel, request.shared))
    }

    /// The release that a file's name says, as Debian names its packages; else the name itself.
    static func name(file: String) throws(CoveyError) -> String {
        var name = file
        for ending in [".tar", ".tar.gz", ".tgz", ".tar.xz", ".tar.zst"] where name.hasSuffix(ending) {
            name.removeLast(ending.count)
        }
        if name.hasSuffix(".deb") {
            name = String(name.prefix { $0 != "_" })
            let prefixes = ["linux-image-unsigned-", "linux-image-", "linux-binary-unsigned-", "linux-binary-"]
            for prefix in prefixes where name.hasPrefix(prefix) {
                name.removeFirst(prefix.count)
            }
        }
        for prefix in ["vmlinuz-", "vmlinux-", "bzImage-"] where name.hasPrefix(prefix) && name.count > prefix.count {
            name.removeFirst(prefix.count)
        }
        try Names.checkKernel(name)
        return name
    }

    private func spool(
        _ header: Covey_V1_ImportKernelHeader, name: String, file: String,
        _ reader: RequestReader<Covey_V1_ImportKernelRequest>
    ) async throws -> Covey_V1_KernelMutation {
        let node = context.settings.node
        let gateway = context.gateway
        return try await context.withSpool(file, isKept: true) { token in
            var budget = try await UploadBudget(try Tenant(named: header.tenant), context)
            while let message = try await reader.next() {
                switch message.request {
                case .file(let data): try await gateway.append(on: node, to: token, .kernel, try budget.charge(data))
                case .modules(let data):
                    try await gateway.append(on: node, to: token, .modules, try budget.charge(data))
                case .header, nil: throw CoveyError(.invalid, "expected a data message in an import stream")
                }
            }
            try await gateway.finishSpool(on: node, token)
            return try await create(header, name: name, source: token.description)
        }
    }

    func importDebian(_ header: Covey_V1_ImportKernelHeader) async throws -> Covey_V1_KernelMutation {
        try await create(header, name: KernelService.debian, source: KernelService.debian)
    }

    private func create(
        _ header: Covey_V1_ImportKernelHeader, name: String, source: String
    ) async throws -> Covey_V1_KernelMutation {
        let name = header.hasName ? header.name : name
        try Names.checkKernel(name)
        let tenant = try Tenant(named: header.tenant)
        let first = try await context.repositories.kernels.getDefault(tenant) == nil
        do {
            let made = try await context.repositories.kernels.create(
                tenant, name: name,
                spec: KernelSpec(
                    source: source, isDefault: header.isDefault || first, architecture: context.settings.architecture),
                node: context.settings.node, requestID: context.requestID(header.requestID))
            return mutation(made.kernel, made.operation)
        } catch var error as CoveyError where error.code == .conflict && error.remedy == nil {
            error.remedy = "use another --name, or remove it first: covey kernel rm \(name)"
            throw error
        }
    }

    private func kernel(_ tenant: String, _ name: String) async throws -> Kernel {
        guard !name.isEmpty else { throw CoveyError(.invalid, "the request does not specify a kernel") }
        return try await context.repositories.kernels.visible(to: try Tenant(named: tenant), name)
    }

    private func mutation(_ kernel: Kernel, _ operation: Operation) -> Covey_V1_KernelMutation {
        .with { ($0.kernel, $0.operation) = (.init(kernel), .init(operation)) }
    }
}
