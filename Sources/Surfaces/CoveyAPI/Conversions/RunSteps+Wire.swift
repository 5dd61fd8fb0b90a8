package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_CreateVirtualMachineRequest {
    /// The fields `pull`, `create_volumes`, `import_kernel` and `command`, and the mounts' labels.
    package var steps: RunSteps {
        get {
            let replaces = command.noEntrypoint || !command.entrypoint.isEmpty
            let override = CommandOverride(entrypoint: replaces ? command.entrypoint : nil, arguments: command.args)
            var steps = RunSteps(pulls: pull, createsVolumes: createVolumes, command: hasCommand ? override : nil)
            steps.importsKernel = importKernel
            for mount in volumes where !mount.labels.isEmpty { steps.volumeLabels[mount.volume] = mount.labels }
            return steps
        }
        set {
            (pull, createVolumes) = (newValue.pulls, newValue.createsVolumes)
            importKernel = newValue.importsKernel
            for (index, mount) in volumes.enumerated() {
                volumes[index].labels = newValue.volumeLabels[mount.volume] ?? [:]
            }
            guard let override = newValue.command else { return clearCommand() }
            command = .with {
                ($0.entrypoint, $0.noEntrypoint) = (override.entrypoint ?? [], override.entrypoint == [])
                $0.args = override.arguments
            }
        }
    }
}
