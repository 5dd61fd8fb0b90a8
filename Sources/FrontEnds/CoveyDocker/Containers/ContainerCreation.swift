internal import CoveyAPI
internal import CoveyBuild
internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import HTTPTypes

/// Creates a container, and what it names that is missing.
struct ContainerCreation {
    private static let pool = BlockingPool("covey-docker")

    let call: Call

    private var client: CoveyClient { call.client }

    func respond() async throws {
        let body = try await call.body()
        let image = try await call.image(body.text("Image") ?? "").record
        try call.checkPlatform(image.spec.architecture)
        var request = try await translate(body, image)
        try await joinNamespaces(&request)
        if try request.host.text("UTSMode") == "host" {
            request.vm.runtimeOptions.hostname = try await call.server.ownClient().nodes.local().metadata.name
        }
        if case .guest = call.caller, request.vm.runtimeOptions.reachesHost {
            request.vm.runtimeOptions.reachesHost = false
            request.warnings.append("host-gateway answers only after covey network set NETWORK --host-access")
        }
        request.vm.name = call["name"].map { String($0.trimmingPrefix("/")) }
        if request.vm.name == nil, request.vm.removeWhenStopped, try body.flag("AttachStdout") {
            request.vm.runtimeOptions.kernelSharing?.isTransient = true
        }
        if let selector = request.vm.predecessorLabels,
            let old = try await client.machines.list(labels: selector).max(by: { $0.metadata.id < $1.metadata.id })
        {
            request.vm.keepRestrictions(of: old.spec)
        }
        if let wanted = request.vm.networks { request.vm.networks = try await call.resolve(wanted) }
        for link in Set(request.links).sorted() { try await add(link: link, to: &request.vm) }
        try await checkName(request.vm.name)
        try await createDirectories(request)
        for (name, options) in request.volumeOptions where !options.given.isEmpty {
            _ = try await call.provideVolume(
                name, labels: request.steps.volumeLabels[name] ?? [dockerLabel: ""], options)
        }
        let created = try await client.machines.create(request.vm, steps: request.steps)
        let id = created.subject.metadata.id
        if request.vm.runtime?.dockerSocket != nil { call.server.guests.serve(id) }
        do {
            let machine = try await withWorkDeadline(.seconds(120), "creating the container") { [client] in
                try await client.operations.complete(created)
            }
            if let warning = try await warning(aboutPortsOf: machine) { request.warnings.append(warning) }
            request.warnings += try await client.machines.lockWarnings(for: machine)
            request.warnings += try await client.machines.copyWarnings(for: machine)
        } catch {
            try await call.delete(created.subject, force: true, volumes: true)
            throw error
        }
        try await call.reply(fields: ["Id": id.docker, "Warnings": request.warnings], status: .created)
    }

    /// A request is translated again if the options of a volume that it names make that something else than a disk.
    private func translate(_ body: Fields, _ image: Image) async throws -> ContainerRequest {
        let inherited = try await inherited(by: body)
        func request(with volumes: [String: VolumeOptions]) throws -> ContainerRequest {
            try ContainerRequest(
                body, image: image.status.configuration, named: image.metadata.name, id: image.dockerID,
                settings: call.server.settings, inheriting: inherited, volumes: volumes)
        }
        let plain = try request(with: [:])
        var existing: [String: VolumeOptions] = [:]
        for name in Set(plain.vm.volumes.map(\.volume) + plain.boundVolumes.values) where !name.isEmpty {
            existing[name] = try await call.options(ofVolume: name)
        }
        return existing.isEmpty ? plain : try request(with: existing)
    }

    /// Clients look for published ports on the host of their socket.
    private func warning(aboutPortsOf machine: VirtualMachine) async throws -> String? {
        guard let asked = call.server.node, !machine.spec.declaredPorts.isEmpty, let id = machine.status.node,
            let node = try await call.server.ownClient().nodes.list().first(where: { $0.metadata.id == id }),
            node.metadata.name != asked
        else { return nil }
        return
            "the container is on node \(node.metadata.name), so its ports are published there, and not on node \(asked)"
    }

    /// Clients recognize a taken name by this text.
    private func checkName(_ name: String?) async throws {
        guard let name, let other = try? await client.machines.get(name), other.metadata.name == name else { return }
        let holder = other.metadata.isDockers ? "container \"\(other.metadata.id.docker)\"" : "a VM (see covey ps -a)"
        throw CoveyError(
            .conflict, "Conflict. The container name \"/\(name)\" is already in use by \(holder)",
            remedy: "remove or rename it")
    }

    private func add(link: String, to vm: inout MachineRequest) async throws {
        let (name, alias) = link.halves(":")
        let networks = vm.networks?.map(\.network) ?? ["default"]
        try await ContainerLink(to: call.container(name), as: alias ?? name, from: networks).add(to: &vm)
    }

    private func inherited(by body: Fields) async throws -> [(MachineSpec, readOnly: Bool)] {
        var sources: [(MachineSpec, readOnly: Bool)] = []
        for entry in try body.object("HostConfig").texts("VolumesFrom") {
            let (name, mode) = entry.halves(":")
            let readOnly = try parsed(mode ?? "rw", "VolumesFrom") { ["ro": true, "rw": false][$0] }
            sources.append((try await call.container(name).machine.spec, readOnly))
        }
        return sources
    }

    private func joinNamespaces(_ request: inout ContainerRequest) async throws {
        for (namespace, name) in request.joined {
            let other = try await call.container(name).machine
            request.vm.runtimeOptions.kernelSharing?[keyPath: namespace] = other.metadata.id
            guard namespace == \.network else { continue }
            request.vm.runtimeOptions.hostname = other.hostname
            request.vm.runtimeOptions.resolver = other.spec.runtime?.resolver
        }
    }

    private func createDirectories(_ request: ContainerRequest) async throws {
        guard !request.directories.isEmpty, case .local(let uid, let gid, let groups) = call.caller else { return }
        // A request that would be refused must leave nothing behind. A missing kernel is imported by the real one.
        do { _ = try await client.machines.create(request.vm, steps: request.steps, dryRun: true) } catch let error
            as CoveyError
            where error.resource == ResourceReference("kernel", "default")
        {}
        try await Self.pool.run { @Sendable [directories = request.directories] in
            guard let missing = directories.filter({ !fileExists($0) }).unlessEmpty else { return }
            // With the caller's rights. The start reports a directory that is still missing.
            let rights = [
                "--reuid=\(uid)", "--regid=\(gid)",
                "--groups=" + ([gid] + groups).map(String.init).joined(separator: ","),
            ]
            _ = try? ProgramOutput(
                of: ["/usr/bin/setpriv"] + rights + ["/bin/sh", "-c", #"umask 022; mkdir -p "$@""#, "sh"] + missing)
        }
    }
}
