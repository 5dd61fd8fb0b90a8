internal import CoveyCluster
internal import CoveyEtcdStore
internal import CoveyModel
internal import CoveyNetwork
internal import CoveyRepositories
internal import CoveySystem
internal import CoveyVMM

/// What a starting daemon stores about its node.
struct NodeReport {
    let identity: Identity
    let name: String
    let host: HostReader
    /// The directory of the VMs' disks.
    let machines: String
    let drivers: [any VMMDriver]
    let disks: [DiskStrategyFacts]
    let supervisor: any ProcessSupervisor
    let network: any NetworkHost
    let membership: Membership?
    let member: OwnMember?
    let http: NodeAddress?

    func node(_ conditions: [Condition], now: Timestamp) async throws -> Node {
        var found: [DriverFacts] = []
        for driver in drivers {
            var facts = await driver.fingerprint()
            facts.forks = driver is any SharingVMMDriver
            facts.givesMemoryBack = facts.available
            found.append(facts)
        }
        let limits = try await supervisor.limitations().map {
            Condition(type: .limits, state: .no, reason: "ControlGroups", message: $0, since: now)
        }
        var status = NodeStatus(
            instance: identity.instance, architecture: host.architecture, kernelRelease: host.release, cpus: host.cpus,
            memory: host.memory, version: CoveyVersion.current, drivers: found, disks: disks,
            conditions: conditions + limits)
        status.bootID = host.bootID
        status.features = ClusterFeature.supported + FormatMigration.all.map(\.feature)
        status.hasNetworks = await network.facts().available
        status.disk = try HostReader.fileSystemSize(at: machines)
        status.httpAddress = http
        if let membership {
            if http?.isWildcard == true { status.httpAddress?.ip = membership.address.ip }
            status.address = membership.address
            status.voter = membership.votes(with: member)
            status.etcd = member?.votingEndpoint
            if membership.store == nil {
                // A worker can run without etcd.
                status.etcdVersion = try? await BlockingPool().run {
                    try EtcdVersion(ofBinary: EtcdMember.defaultProgram).text
                }
            }
        }
        let metadata = Metadata<Node>(
            id: identity.node, name: name, tenant: Tenant.standard.description, createdAt: now)
        return Node(metadata: metadata, status: status)
    }
}
