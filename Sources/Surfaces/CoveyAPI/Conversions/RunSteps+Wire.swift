package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_CreateVirtualMachineRequest {
    /// The fields `pull`, `create_volumes` and `command`.
    package var steps: RunSteps {
        get {
            let replaces = command.noEntrypoint || !command.entrypoint.isEmpty
            let override = CommandOverride(entrypoint: replaces ? command.entrypoint : nil, arguments: command.args)
            return RunSteps(pulls: pull, createsVolumes: createVolumes, command: hasCommand ? override : nil)
        }
        set {
            (pull, createVolumes) = (newValue.pulls, newValue.createsVolumes)
            guard let override = newValue.command else { return clearCommand() }
            command = .with {
                ($0.entrypoint, $0.noEntrypoint) = (override.entrypoint ?? [], override.entrypoint == [])
                $0.args = override.arguments
            }
        }
    }
}
