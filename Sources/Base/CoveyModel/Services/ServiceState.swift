/// All that decides the next step for a service.
package struct ServiceState: Sendable {
    package var service: ReplicatedService
    package var replicas: [VirtualMachine]
    /// The replicas' nodes that send no heartbeats, each with the length of the outage that it has announced.
    package var silentNodes: [NodeID: Duration] = [:]
    /// The nodes that are cordoned or shutting down, as far as they have evicted replicas.
    package var closedNodes: Set<NodeID> = []
    /// The leaving replicas that every node has taken out of its ports and DNS.
    package var withdrawn: Set<MachineID> = []

    package init(service: ReplicatedService, replicas: [VirtualMachine]) {
        self.service = service
        self.replicas = replicas
    }
}
