package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore
internal import SwiftProtobuf

extension VirtualMachineService {
    package func watch(
        request: Covey_V1_WatchVirtualMachinesRequest, response: RPCWriter<Covey_V1_VirtualMachineEvent>,
        context call: ServerContext
    ) async throws {
        let tenant = try Tenant(named: request.tenant)
        let named = request.hasName ? try await machine(request.tenant, request.name).metadata : nil
        let (machines, only) = (context.repositories.machines, named?.id)
        var known: [MachineID: String] = [:]
        var synced = false
        for try await change in named.map({ machines.watch($0) }) ?? machines.watch(tenant) {
            switch change {
            case .listed(let listing):
                let present = Set(listing.items.map(\.metadata.id))
                for id in known.keys.sorted() where !present.contains(id) {
                    try await response.write(gone(id, known.removeValue(forKey: id) ?? id.description))
                }
                for machine in listing.items {
                    known[machine.metadata.id] = machine.metadata.name
                    try await response.write(changed(machine))
                }
                if let only, known[only] == nil { return try await response.write(gone(only, request.name)) }
                if !synced {
                    synced = true
                    var event = Covey_V1_VirtualMachineEvent()
                    event.synced = true
                    try await response.write(event)
                }
            case .updated(let machine):
                known[machine.metadata.id] = machine.metadata.name
                try await response.write(changed(machine))
            case .removed(let id):
                guard let name = known.removeValue(forKey: id) else { continue }
                try await response.write(gone(id, name))
                if only != nil { return }
            case .setAside: continue
            }
        }
    }

    package func wait(request: Covey_V1_GetVirtualMachineRequest, context call: ServerContext) async throws
        -> Covey_V1_WaitVirtualMachineResponse
    {
        var (id, code) = (MachineID(request.name), Int32?.none)
        do {
            let first = try await machine(request.tenant, request.name)
            id = first.metadata.id
            // The image is complete by the time that the VM is ready.
            var image = ImageConfiguration()
            let started = try await context.wait(for: first) { try $0.isReady || $0.hasExited(image: image) }
            if started.status.exitCode == nil, let imageID = started.spec.imageID {
                image = try await context.repositories.images.get(imageID).status.configuration
            }
            code = try await context.wait(for: started) { try $0.hasExited(image: image) }.status.exitCode
        } catch let error as CoveyError where error.code == .notFound {
            if let id {
                code = try await context.repositories.events.exitCode(ofDeleted: id, Tenant(named: request.tenant))
            }
            if code == nil { throw error }
        }
        return .with { $0.exitCode = code ?? 0 }
    }

    private func changed(_ machine: VirtualMachine) -> Covey_V1_VirtualMachineEvent {
        .with { ($0.changed, $0.id) = (.init(machine), machine.metadata.id.description) }
    }

    private func gone(_ id: MachineID, _ name: String) -> Covey_V1_VirtualMachineEvent {
        .with { ($0.deleted, $0.id) = (.init(ResourceReference("vm", name)), id.description) }
    }
}
