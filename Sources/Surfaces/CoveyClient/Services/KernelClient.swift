internal import CoveyAPI
package import CoveyModel
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf

extension CoveyClient { package var kernels: KernelClient { KernelClient(client: self) } }

/// Kernels.
package struct KernelClient: ServiceClient {
    let client: CoveyClient
    var rpc: Covey_V1_Kernels.Client<DaemonTransport> { .init(wrapping: client.grpc) }

    /// Asks for a kernel; a file's bytes are streamed. `isDefault` makes it the kernel of machines that name none.
    package func importKernel(
        _ source: KernelImport, name: String? = nil, isDefault: Bool = true, requestID: String = CoveyClient.requestID()
    ) async throws -> Mutation<Kernel> {
        var header = Covey_V1_ImportKernelHeader()
        header.tenant = tenant
        header.requestID = requestID
        if let name { header.name = name }
        header.isDefault = isDefault
        switch source {
        case .debian: header.debian = true
        case .catalog(let entry): header.catalog = Covey_V1_CatalogReference(entry)
        case .file(let file, _, _): header.file = file
        }
        let first = Covey_V1_ImportKernelRequest.with { $0.header = header }
        // A stream cannot be sent twice, so this call is not repeated.
        return try await client.once {
            let answer = try await rpc.importKernel(options: streamOptions) { writer in
                try await writer.write(first)
                guard case .file(_, let bytes, let modules) = source else { return }
                while let part = try await bytes() {
                    try await writer.write(.with { $0.file = Data(part) })
                }
                guard let modules else { return }
                while let part = try await modules() {
                    try await writer.write(.with { $0.modules = Data(part) })
                }
            }
            return Mutation(subject: try Kernel(answer.kernel), operation: try Operation(answer.operation))
        }
    }

    /// A kernel by name or id.
    package func get(_ name: String) async throws -> Kernel {
        let request = Covey_V1_GetKernelRequest.with { ($0.tenant, $0.name) = (tenant, name) }
        return try await client.repeatable { try Kernel(try await rpc.get(request, options: options)) }
    }

    /// All kernels, by name.
    package func list() async throws -> [Kernel] {
        try await client.pages { token in
            let message = Covey_V1_ListKernelsRequest.with { ($0.tenant, $0.pageToken) = (tenant, token) }
            let answer = try await rpc.list(message, options: options)
            return (try answer.items.map { try Kernel($0) }, answer.nextPageToken)
        }
    }

    /// Asks for a kernel to be deleted.
    package func delete(_ name: String, requestID: String = CoveyClient.requestID()) async throws -> Mutation<Kernel> {
        try await client.deleting(name, id: \.subject.metadata.id) { reference in
            let request: Covey_V1_DeleteKernelRequest = .with {
                $0.tenant = tenant
                $0.requestID = requestID
                $0.name = reference
            }
            let answer = try await rpc.delete(request, options: options)
            return Mutation(subject: try Kernel(answer.kernel), operation: try Operation(answer.operation))
        } readFirst: {
            Mutation(subject: try await get(name))
        }
    }

    /// Makes a kernel that of machines that name none.
    package func setDefault(_ name: String, requestID: String = CoveyClient.requestID()) async throws -> Kernel {
        let request = Covey_V1_SetDefaultKernelRequest.with {
            ($0.tenant, $0.requestID, $0.name) = (tenant, requestID, name)
        }
        return try await client.repeatable { try Kernel(try await rpc.setDefault(request, options: options)) }
    }

    /// Lets every tenant use a kernel, or ends that.
    package func share(_ name: String, _ isShared: Bool) async throws -> Kernel {
        let request = Covey_V1_ShareRequest.with { ($0.tenant, $0.name, $0.shared) = (tenant, name, isShared) }
        return try Kernel(try await client.repeatable { try await rpc.share(request, options: options) })
    }
}

/// Where a kernel is imported from.
package enum KernelImport: Sendable {
    /// Debian's cloud kernel.
    case debian
    /// An entry of a catalog.
    case catalog(CatalogReference)
    /// A file: its name, and what waits for its next bytes; with a tar archive of its modules where given.
    case file(
        name: String, bytes: @Sendable () async throws -> [UInt8]?, modules: (@Sendable () async throws -> [UInt8]?)?)
}
