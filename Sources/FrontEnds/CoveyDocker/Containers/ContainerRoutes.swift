internal import CoveyClient
internal import CoveyHTTP
internal import CoveyModel
internal import CoveySystem
internal import HTTPTypes

/// Creates, lists, changes and deletes containers.
enum ContainerRoutes {
    static let all = [
        Route("POST /containers/create") { try await ContainerCreation(call: $0).respond() },
        Route("GET /containers/json", list), Route("GET /containers/*/json", inspect),
        Route("DELETE /containers/*", delete),
        Route("POST /containers/prune", prune), Route("POST /containers/*/rename", rename),
        Route("POST /containers/*/update", update),
    ]

    private static func list(_ call: Call) async throws {
        let filters = try call.filters(
            "label", "name", "id", "status", "ancestor", "health", "exited", "network", "volume")
        guard call["since"] ?? call["before"] == nil else { throw CoveyError.refusing("since and before", "use limit") }
        let limit = try call.number("limit").flatMap { $0 > 0 ? $0 : nil }
        let showsAll = call.flag("all") || filters.has("status") || limit != nil
        let found = try await call.containers().filter { try (showsAll || $0.isActive) && matches($0, filters) }
        let networks = try await call.client.networks.list()
        try await call.reply(found.prefix(limit ?? .max).map { $0.summary(networks: networks, now: wallClockTime()) })
    }

    private static func matches(_ container: Container, _ filters: Filters) throws -> Bool {
        let machine = container.machine
        let networks = machine.spec.networks.flatMap {
            [$0.network == "default" ? NetworkRoutes.bridge : $0.network, $0.networkID?.docker]
        }
        let volumes =
            machine.spec.declaredVolumes.flatMap { [$0.volume] + machine.spec.views(of: $0).map(\.path) }
            + container.boundVolumes.flatMap { [$0, $1] }
        return try [
            filters.allows(labels: container.labels, created: machine.metadata.createdAt),
            filters.allows(name: container.name),
            filters.allows("id", container.id.hasPrefix), filters.allows("status", container.state),
            filters.allows("health", container.health ?? "none"),
            filters.allows("exited", container.state == "exited" ? "\(machine.exitCode)" : ""),
            filters.allows("ancestor", container.isOf),
            filters.allows("network") { networks.contains($0) }, filters.allows("volume", volumes.contains),
        ].allSatisfy(\.self)
    }

    private static func inspect(_ call: Call) async throws {
        try await call.reply(call.container().details(networks: call.client.networks.list()))
    }

    private static func delete(_ call: Call) async throws {
        guard !call.flag("link") else {
            throw CoveyError.refusing("removing a link", "create the container again without it")
        }
        let container = try await call.container()
        // A client that has seen the output end may be quicker than the VM's power-off.
        let isEnding = container.machine.status.exitCode != nil && container.machine.spec.restart == .never
        guard call.flag("force") || !container.isActive || isEnding else {
            throw CoveyError(
                .conflict, "cannot remove container \"/\(container.name)\": container is \(container.state)",
                remedy: "stop the container before removing or force remove")
        }
        try await call.delete(container.machine, force: call.flag("force") || isEnding, volumes: call.flag("v"))
        try await call.done()
    }

    private static func prune(_ call: Call) async throws {
        let filters = try call.filters("label", "label!", "until")
        var deleted: [String] = []
        for container in try await call.containers() where try !container.isActive && matches(container, filters) {
            if try await pruning({ try await call.delete(container.machine, force: false, volumes: false) }) {
                deleted.append(container.id)
            }
        }
        try await call.reply(fields: ["ContainersDeleted": deleted, "SpaceReclaimed": 0])
    }

    private static func rename(_ call: Call) async throws {
        _ = try await call.client.machines.rename(
            call.container().vm, to: String((call["name"] ?? "").trimmingPrefix("/")))
        try await call.done()
    }

    private static func update(_ call: Call) async throws {
        let (body, container) = try await (call.body(), call.container())
        var (change, warnings) = (MachineChange(), try HostOptions.check(body))
        try body.refuse(
            "NanoCpus", "CpuQuota", "CpuPeriod", "Ulimits",
            because: "use covey vm set --cpus, or create the container again")
        try body.refuse("PidsLimit", "Devices", "DeviceCgroupRules", because: "create the container again")
        change.restart = try ContainerRequest.restartPolicy(in: body)
        if try ContainerRequest.restartsAlways(in: body) {
            change.labels[VirtualMachine.restartsAlwaysLabel] = ""
        } else if change.restart != nil {
            change.removedLabels = [VirtualMachine.restartsAlwaysLabel]
        }
        change.memory = try ContainerRequest.memoryLimit(in: body).map {
            container.addsKernelMemory ? $0.withGuestKernel : $0
        }
        if change.memory != nil, container.machine.isUp {
            warnings.append("the memory changes at the container's next start")
        }
        var updates = body.given.filter { HostOptions.updatable.contains($0.key) }
        if change.restart == nil { updates["RestartPolicy"] = nil }
        if !updates.isEmpty {
            let all = JSONValue.object(container.updates.merging(updates) { $1 })
            change.labels[Container.updatesLabel] = try all.encoded()
        }
        if !change.isEmpty { _ = try await call.client.machines.update(container.vm, change) }
        try await call.reply(fields: ["Warnings": warnings])
    }
}

extension Container {
    /// Whether it was created from an image of this name or id.
    func isOf(_ text: String) -> Bool {
        text == image || (try? ImageReference(text).familiar) == machine.spec.image
            || text.count >= 12 && imageID.hasPrefix("sha256:" + text.trimmingPrefix("sha256:"))
    }
}

extension Call {
    /// - Parameter volumes: Whether its anonymous volumes are deleted too.
    func delete(_ machine: VirtualMachine, force: Bool, volumes: Bool) async throws {
        _ = try await ifFound { try await complete(client.machines.delete("\(machine.metadata.id)", force: force)) }
        if volumes { try await client.volumes.deleteAnonymous(of: machine) }
    }

    /// Waits for a mutation, for longer than the longest stop.
    @discardableResult
    func complete<Subject>(_ mutation: Mutation<Subject>) async throws -> Subject {
        try await withDeadline(.seconds(3900), "waiting for the operation") {
            try await client.operations.complete(mutation)
        }
    }
}
