internal import CoveyClient
internal import CoveyModel

/// Creates the volumes that `run` names and that do not exist, as Docker does.
struct MissingVolumes: Sendable {
    private static let size = ByteCount.gibibytes(10)

    let dryRun: Bool
    let quiet: Bool

    /// Creates them if the rest of the request is acceptable. Returns the request; in a dry run, without them.
    ///
    /// A read-only volume is not created: it could only ever be empty, so its name is taken for a mistake.
    func create(for request: MachineRequest, _ client: CoveyClient) async throws -> MachineRequest {
        var missing: [String] = []
        for mount in request.volumes where !mount.readOnly && !missing.contains(mount.volume) {
            do { _ = try await client.volume(mount.volume) } catch let error as CoveyError where error.code == .notFound
            {
                try Names.checkLabel(mount.volume, kind: "volume")
                missing.append(mount.volume)
            }
        }
        guard !missing.isEmpty else { return request }
        var rest = request
        rest.volumes.removeAll { missing.contains($0.volume) }
        // The first check covers the missing volumes' paths and stops at their lookup; the second covers all else.
        do { _ = try await client.createMachine(request, dryRun: true) } catch let error as CoveyError
            where error.code == .notFound
        {
            let kernel = MissingKernel(request: rest, quiet: quiet, dryRun: dryRun)
            _ = try await kernel.importing(client) { try await client.createMachine(kernel.request, dryRun: true) }
        }
        for name in missing {
            if !dryRun {
                try await client.finishShowing(
                    try await client.createVolume(name, size: Self.size, on: request.placement.node).operation,
                    quiet: true)
            }
            if !quiet {
                Standard.error("covey: \(dryRun ? "would create" : "created") volume \(name) (\(Self.size), sparse)\n")
            }
        }
        return dryRun ? rest : request
    }
}
