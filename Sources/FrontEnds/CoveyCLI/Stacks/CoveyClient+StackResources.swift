internal import CoveyClient
internal import CoveyModel
internal import CoveyStacks

extension CoveyError {
    /// - Parameter what: What would be wrong with hidden values.
    static func needingValues(_ what: String) -> CoveyError {
        CoveyError(
            .denied, "\(what) needs the values of variables, which only the permission vm:use shows",
            remedy: "use a role such as operator; covey auth whoami shows your roles")
    }
}

extension StackResource {
    var hasHiddenValues: Bool {
        fields.values.contains { value in
            if case .map(let pairs) = value { pairs.values.contains(HiddenValue.text) } else { false }
        }
    }
}

extension CoveyClient {
    /// Nil if the stack has neither a member nor a schedule.
    func stackSummary(_ name: String) async throws -> StackSummary? {
        try await stacks.list().first { $0.name == name }
    }

    /// Everything that exists, as a stack would declare it.
    func stackResources() async throws -> [StackResource] {
        let networks = try await networks.list().filter { !$0.spec.deleting }
        let volumes = try await volumes.list().filter { !$0.spec.deleting }
        let images = try await images.list()
        func workload(_ spec: MachineSpec, _ make: (_ entrypoint: [String]) -> StackResource) -> StackResource {
            let image = images.first { $0.metadata.id == spec.imageID }
            var resource = make(image?.status.configuration.entrypoint ?? [])
            resource.imageValues = image.map { StackResource($0).imageValues } ?? [:]
            resource.hasOldImage = images.contains {
                $0.metadata.name == spec.image && $0.contentKey != image?.contentKey
            }
            return resource
        }
        var workloads: [StackResource] = []
        for machine in try await machines.list() where !machine.spec.deleting && machine.spec.service == nil {
            workloads.append(workload(machine.spec) { StackResource(machine, entrypoint: $0) })
        }
        do {
            for service in try await services.list() where !service.spec.deleting {
                workloads.append(workload(service.spec.current.machine) { StackResource(service, entrypoint: $0) })
            }
        } catch let error as CoveyError where error.code == .denied || error.code == .unsupported {
            // A daemon or a role from before services can still apply the other kinds.
        }
        return networks.map { StackResource($0) } + volumes.map { StackResource($0) }
            + images.map { StackResource($0) } + workloads
    }
}
