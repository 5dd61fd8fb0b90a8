internal import CoveyClient
internal import CoveyModel

/// Reports the volumes that the daemon creates for `run` and `task run`.
struct MissingVolumes: Sendable {
    static let steps = RunSteps(createsVolumes: true)

    @Boxed var request: MachineRequest
    let quiet: Bool
    var dryRun = false

    /// Calls `send`, which submits the request with ``steps``.
    func reporting<Response>(_ client: CoveyClient, _ send: () async throws -> Response) async throws -> Response {
        var missing: [String] = []
        for mount in request.volumes where !quiet && !mount.readOnly && !mount.volume.isEmpty {
            if try await ifFound({ try await client.volumes.get(mount.volume) }) == nil { missing.append(mount.volume) }
        }
        let response = try await send()
        for name in missing {
            Standard.error(
                "covey: \(dryRun ? "would create" : "created") volume \(name) (\(RunSteps.volumeSize), sparse)\n")
        }
        return response
    }
}
