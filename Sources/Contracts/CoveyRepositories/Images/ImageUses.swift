package import CoveyModel

/// What needs which image, as it stood at one moment.
package struct ImageUses: Sendable {
    /// VMs, services, snapshots, unfinished tasks, and images and kernels that are still being made of an image, by its id.
    package var users: [ImageID: [(reference: ResourceReference, tenant: String)]] = [:]
    /// How many records cannot be read: they may need any image.
    package var unreadable = 0

    /// Errors: ``ErrorCode/conflict`` where something needs the image.
    package func check(_ image: Image) throws(CoveyError) {
        let name = image.metadata.name
        guard let all = users[image.metadata.id] else { return }
        let named = all.filter { $0.tenant == image.metadata.tenant }.prefix(5).map(\.reference)
        guard let user = named.first else { throw CoveyError.usedByOtherTenant("image", name) }
        let list = named.map(\.description).joined(separator: ", ")
        let others = all.count > named.count ? " and \(all.count - named.count) more" : ""
        let holders = [ResourceKind.machine, .snapshot, .task, .service].map(\.rawValue)
        let remedy =
            holders.contains(user.kind)
            ? "remove them first: covey \(user.kind) rm \(user.name)" : "wait until \(user) is ready"
        throw CoveyError(
            .conflict, "image \(name) is used by \(list)\(others)", remedy: remedy,
            resource: ResourceReference("image", name))
    }
}

extension Repositories {
    /// What needs which image, of all tenants.
    ///
    /// Once an image is marked as to be deleted nothing new comes that needs it, so that what is read then is final.
    package func imageUses() async throws -> ImageUses {
        var uses = ImageUses()
        let services = try await services.list()
        for service in services.items {
            for id in Set(service.spec.templates.compactMap(\.imageID)) {
                uses.users[id, default: []].append(
                    (ResourceReference("service", service.metadata.name), service.metadata.tenant))
            }
        }
        let machines = try await machines.list()
        for machine in machines.items {
            guard let id = machine.spec.imageID else { continue }
            uses.users[id, default: []].append(
                (ResourceReference("vm", machine.metadata.name), machine.metadata.tenant))
        }
        let snapshots = try await snapshots.list()
        for snapshot in snapshots.items {
            guard let id = snapshot.spec.content.imageID else { continue }
            uses.users[id, default: []].append(
                (ResourceReference("snapshot", snapshot.metadata.name), snapshot.metadata.tenant))
        }
        let tasks = try await tasks.list()
        for task in tasks.items where !task.status.phase.isFinal {
            guard let id = task.spec.machine.imageID else { continue }
            uses.users[id, default: []].append((ResourceReference("task", task.metadata.name), task.metadata.tenant))
        }
        let images = try await images.list()
        for image in images.items where image.status.state.isAwaited {
            guard let id = image.spec.neededImage else { continue }
            uses.users[id, default: []].append((ResourceReference("image", image.metadata.name), image.metadata.tenant))
        }
        let kernels = try await kernels.list()
        for kernel in kernels.items where kernel.status.state.isAwaited {
            guard kernel.spec.source.hasPrefix(KernelSpec.imagePrefix),
                let id = ImageID(String(kernel.spec.source.dropFirst(KernelSpec.imagePrefix.count)))
            else { continue }
            uses.users[id, default: []].append(
                (ResourceReference("kernel", kernel.metadata.name), kernel.metadata.tenant))
        }
        uses.unreadable =
            machines.setAside.count + snapshots.setAside.count + images.setAside.count + kernels.setAside.count
            + tasks.setAside.count + services.setAside.count
        return uses
    }
}
