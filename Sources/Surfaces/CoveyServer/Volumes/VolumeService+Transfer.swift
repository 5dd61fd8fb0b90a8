package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import FoundationEssentials
package import GRPCCore
internal import SwiftProtobuf

/// Volumes as single files.
extension VolumeService {
    /// More than an archive adds to a volume's data: its manifest, and a map of up to a million holes.
    private static let archiveOverhead = ByteCount.mebibytes(64)

    package func export(
        request: Covey_V1_ExportVolumeRequest, response: RPCWriter<Covey_V1_ExportVolumeResponse>,
        context call: ServerContext
    ) async throws {
        let volume = try await readable(request.tenant, request.name)
        let node = volume.status.node ?? context.settings.node
        try await requireTransfers(on: node)
        try await context.gateway.exportVolume(on: node, volume) { bytes in
            try await response.write(.with { $0.data = Data(bytes) })
        }
    }

    package func importVolume(
        request: RPCAsyncSequence<Covey_V1_ImportVolumeRequest, any Error>, context call: ServerContext
    ) async throws -> Covey_V1_VolumeMutation {
        let reader = RequestReader(request)
        guard case .header(let header) = try await reader.first().request else {
            throw CoveyError(.invalid, "an import stream must begin with a header message")
        }
        let tenant = try Tenant(named: header.tenant)
        let allowance = try await admit(header, tenant)
        let node = context.settings.node
        let gateway = context.gateway
        return try await context.withSpool("upload", isKept: true) { spool in
            var received: Int64 = 0
            while let message = try await reader.next() {
                switch message.request {
                case .data(let data):
                    received += Int64(data.count)
                    try allowance.check(ByteCount(max(received - Self.archiveOverhead.bytes, 0)))
                    try await gateway.append(on: node, to: spool, .volume, [UInt8](data))
                case .zeros(let count): try await gateway.appendZeros(on: node, to: spool, .volume, count)
                case .header, nil: throw CoveyError(.invalid, "expected a data message in a volume stream")
                }
            }
            let (manifest, size) = try await gateway.unpackVolume(on: node, in: spool, isImage: header.image)
            var spec = VolumeSpec(size: try context.validation.volumeSize(size), format: manifest.format)
            spec.upload = spool.token
            let made = try await context.repositories.volumes.create(
                tenant, name: header.hasName ? header.name : manifest.name, labels: header.labels, spec: spec,
                node: node, requestID: context.requestID(header.requestID))
            return mutation(made.volume, made.operation)
        }
    }

    /// Checks what is known before gigabytes are sent. Errors: also ``OnOtherNode``.
    private func admit(_ header: Covey_V1_ImportVolumeHeader, _ tenant: Tenant) async throws -> VolumeAllowance {
        try context.validation.check(volumeLabels: header.labels)
        if header.hasName {
            try await context.repositories.volumes.checkFree(tenant, header.name)
        } else if header.image {
            throw CoveyError(.invalid, "a disk image has no name", remedy: "specify a name for the volume")
        }
        let allowance = try await context.repositories.tenants.volumeAllowance(of: tenant)
        try allowance.check(ByteCount(1))
        // A forwarded call has been given its node.
        if header.hasNode || Caller.current?.node == nil {
            let node = try await node(named: header.hasNode ? header.node : nil, tenant)
            try await requireTransfers(on: node)
            try await requireLocal(node)
        }
        return allowance
    }

    /// An older node would answer a forwarded call with an error that names no remedy.
    private func requireTransfers(on node: NodeID) async throws {
        guard node != context.settings.node, context.peers != nil else { return }
        try ClusterFeature.volumeSnapshots.require(on: [try await context.repositories.nodes.get(node)])
    }
}
