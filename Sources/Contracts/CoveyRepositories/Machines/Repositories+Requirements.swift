package import CoveyModel

extension Repositories {
    /// An error for each image, kernel, secret, volume and network that a VM needs to start, and that is missing.
    package func missingParts(of spec: MachineSpec, in tenant: String) async throws -> [CoveyError] {
        var missing: [CoveyError] = []
        func require(_ kind: String, _ name: String, _ state: ArtifactState?, remedy: String) {
            guard state == nil || state == .failed || state == .deleting else { return }
            let fact = state.map { $0 == .failed ? "is unusable" : "is being deleted" } ?? "does not exist"
            missing.append(
                CoveyError(
                    .notFound, "\(kind) \(name) \(fact)", remedy: remedy, resource: ResourceReference(kind, name)))
        }
        if let id = spec.imageID {
            let state = try await ifFound { try await images.get(id) }?.status.state
            require("image", spec.image, state, remedy: "choose another image, or pull or build it again")
        }
        if let id = spec.kernelID {
            let kernel = try await ifFound { try await kernels.get(id) }
            require(
                "kernel", kernel?.metadata.name ?? spec.kernel ?? "\(id)", kernel?.status.state,
                remedy: "choose another kernel: see covey kernel ls")
        }
        missing += try await missingSecrets(spec.secretNames.map { SecretNeed(name: $0) }, in: tenant)
        for mount in spec.declaredVolumes {
            guard let id = mount.volumeID else { continue }
            let volume = try await ifFound { try await volumes.get(id) }
            require(
                "volume", mount.volume, volume?.spec.deleting == true ? .deleting : volume?.status.state,
                remedy: "restore it with covey backup restore ID --volumes-only, or remove the mount")
        }
        for attachment in spec.networks {
            guard let id = attachment.networkID, try await ifFound({ try await networks.get(id) }) == nil else {
                continue
            }
            require("network", attachment.network, nil, remedy: "choose another network")
        }
        return missing
    }

    /// An error for each of these secrets that a tenant lacks.
    package func missingSecrets(_ needs: [SecretNeed], in tenant: String) async throws -> [CoveyError] {
        var missing: [CoveyError] = []
        for need in needs where try await ifFound({ try await secrets.id(of: need.name, in: tenant) }) == nil {
            let options = need.hosts.map { " --for '\($0)'" }.joined()
            missing.append(
                CoveyError.notFound(
                    "secret", need.name, remedy: "create it: covey secret create \(need.name)\(options)"))
        }
        return missing
    }

    /// The services, VMs and unfinished tasks that need a secret. A service stands for its replicas.
    package func users(ofSecret name: String, in tenant: Tenant) async throws -> [ResourceReference] {
        var users: [ResourceReference] = []
        for service in try await services.list(tenant).items
        where service.spec.templates.contains(where: { $0.secretNames.contains(name) }) {
            users.append(ResourceReference("service", service.metadata.name))
        }
        for machine in try await machines.list(tenant).items
        where machine.spec.service == nil && machine.spec.task == nil && machine.spec.secretNames.contains(name) {
            users.append(ResourceReference("vm", machine.metadata.name))
        }
        for task in try await tasks.list(tenant).items
        where !task.status.phase.isFinal && task.spec.machine.secretNames.contains(name) {
            users.append(ResourceReference("task", task.metadata.name))
        }
        return users
    }
}
