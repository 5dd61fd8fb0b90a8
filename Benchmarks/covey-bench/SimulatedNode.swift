internal import CoveyModel
internal import CoveyNode
internal import CoveyRepositories
internal import CoveyTesting
internal import Logging

/// The real node agent on a simulated host.
enum SimulatedNode {
    static func artifacts(_ repositories: Repositories, _ node: NodeID) async throws -> (ImageID, KernelID) {
        let (image, _) = try await repositories.images.create(
            .standard, name: "busybox", spec: ImageSpec(source: .builtIn), node: node, requestID: "image")
        let (kernel, _) = try await repositories.kernels.create(
            .standard, name: "6.1", spec: KernelSpec(source: "debian", isDefault: true), node: node,
            requestID: "kernel")
        return (image.metadata.id, kernel.metadata.id)
    }

    static func agent(
        _ here: String, _ repositories: Repositories, _ node: NodeID, _ now: @escaping @Sendable () -> Timestamp
    ) throws -> NodeAgent {
        guard let instance = InstanceID("0badcafe") else { throw CoveyError(.internalError, "no instance id") }
        let host = SimulatedHost()
        let artifacts = SimulatedArtifacts(host)
        let epoch = ContinuousClock.now
        let clock = NodeClock(
            now: now, uptime: { ContinuousClock.now - epoch }, sleep: { try await Task.sleep(for: $0) })
        return NodeAgent(
            MachineHost(
                node: node, instance: instance, layout: NodeLayout(machines: "\(here)/vms", run: "\(here)/run"),
                repositories: repositories, drivers: [SimulatedDriver(host)], supervisor: host,
                memories: SimulatedMemories(host), images: artifacts,
                kernels: artifacts, disks: artifacts,
                volumes: SimulatedVolumes(host, folder: "\(here)/volumes"), folders: SimulatedFolders(host),
                guests: SimulatedConnector(host),
                clock: clock,
                logger: Logger(label: "bench", factory: { _ in SwiftLogNoOpLogHandler() }),
                makeHostKey: { SSHKeyPair(seed: Array(0..<32), publicKey: Array(32..<64), check: 1, comment: "") }))
    }
}
