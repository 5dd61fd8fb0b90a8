internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Cluster`.
struct ClusterService: Covey_V1_Cluster.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Cluster",
        [
            RPC("Initialize", .clusterAdmin, .post("cluster/init")),
            RPC("Join", .clusterAdmin, .post("cluster/join")),
            RPC("Leave", .cluster((.node, .delete)), .post("cluster/leave")),
            RPC("RemoveNode", .cluster((.node, .delete)), .delete("nodes/{name}")),
            RPC("Status", .cluster((.node, .read)), .get("cluster")),
            RPC("CheckPeers", .cluster((.node, .read)), .get("cluster/peers")),
            RPC("Hold", .cluster((.node, .change)), .post("cluster/hold")),
            RPC("RotateCA", .cluster((.node, .create)), .post("cluster/rotate-ca")),
            RPC("CreateToken", .clusterAdmin, .post("cluster/tokens")),
            RPC("ListTokens", .cluster((.node, .read)), .get("cluster/tokens")),
            RPC("DeleteToken", .cluster((.node, .delete)), .delete("cluster/tokens/{id}")),
        ],
        models: [
            ModelForm(Covey_V1_ClusterStatus.self, ClusterStatus.init),
            ModelForm(Covey_V1_JoinToken.self, JoinToken.init),
        ])

    let context: ServiceContext
    private var nodes: Nodes { context.repositories.nodes }

    func initialize(request: Covey_V1_InitClusterRequest, context call: ServerContext) async throws
        -> Covey_V1_ChangeClusterResponse
    {
        let (host, address) = (try host(), try NodeAddress(text: request.advertise))
        if host.status.state == .standalone {
            // Only this version and later ones report their networks.
            if let old = try await nodes.list().items.first(where: { $0.status.hasNetworks == nil }) {
                throw CoveyError(
                    .unsupported, "node \(old.metadata.name) runs a version of Covey without clusters",
                    remedy: "upgrade it first")
            }
        }
        try await host.initialize(at: address)
        return .init()
    }

    func join(request: Covey_V1_JoinClusterRequest, context call: ServerContext) async throws
        -> Covey_V1_ChangeClusterResponse
    {
        let (host, address, token) = (
            try host(), try NodeAddress(text: request.advertise), try TokenText(request.token)
        )
        if let identity = host.identity, identity.address == address, TokenText.hash(of: identity.ca) == token.caHash {
            return .init()
        }
        try await host.join(at: address) { publicKey, hasMember in
            var node = try await nodes.get(context.settings.node)
            let client = EnrollmentClient(voters: request.peers.isEmpty ? token.voters : request.peers)
            // The data of a node survives only if the cluster has its records, from a shared store or a backup.
            let isKnown = try await nodes.isCluster() ? client.isKnown(node.metadata.id, token: token) : false
            if !isKnown { try await checkEmpty(node) }
            node.status.address = address
            node.spec.voter = hasMember
            return try await client.enroll(node, token: token, publicKey: publicKey)
        }
        return .init()
    }

    func leave(request: Covey_V1_LeaveClusterRequest, context call: ServerContext) async throws
        -> Covey_V1_ChangeClusterResponse
    {
        let host = try host()
        guard host.status.state != .changing else { return .init() }
        _ = try identity()
        if let node = try await ifFound({ try await nodes.get(context.settings.node) }) {
            _ = try await trashLosses(of: node, unless: "covey trash purge deletes the rest")
            try await remove(node)
        }
        try await host.reset()
        return .init()
    }

    func removeNode(request: Covey_V1_RemoveNodeRequest, context call: ServerContext) async throws
        -> Covey_V1_ChangeClusterResponse
    {
        let node = try await nodes.get(named: request.name)
        guard node.metadata.id != context.settings.node else {
            throw CoveyError(.conflict, "node \(node.metadata.name) is this host", remedy: "use covey cluster leave")
        }
        let trash = try await trashLosses(of: node, unless: request.force ? nil : "--force gives up the rest")
        // A running node whose trash is all that it has is not lost.
        let lost = try await remove(node, isLost: request.force && (trash.isSilent || trash.losses.isEmpty))
        return .with { $0.lost = lost + trash.losses.map { "\($0), which was in its trash" } }
    }

    /// What the trash of a node holds that has no other copy. A node that does not answer has reported it before.
    ///
    /// - Parameter consent: How to accept the loss; nil if it is accepted.
    /// - Throws: ``ErrorCode/conflict`` unless the loss is accepted, and if a running node has other data too.
    private func trashLosses(of node: Node, unless consent: String?) async throws -> (losses: [String], isSilent: Bool)
    {
        let id = node.metadata.id
        let name = node.metadata.name
        let survey = try await TrashSurvey(of: "\(id)", in: nil, context)
        let isSilent = !survey.errors.isEmpty
        let losses = isSilent ? try await context.repositories.inventories.trash(of: id) : survey.losses
        if losses.isEmpty || isSilent && consent == nil { return (losses, isSilent) }
        try await NodeRemoval(node, from: context.repositories).check(isSilent: isSilent)
        guard let consent else { return (losses, isSilent) }
        throw CoveyError(
            .conflict, "node \(name) still has \(losses.abridged) in its trash",
            remedy: "\(isSilent ? "start it, " : "")restore what you need (covey trash ls --node \(name)) "
                + "and drain it again; \(consent)",
            resource: ResourceReference("node", name), retryable: false)
    }

    func hold(request: Covey_V1_HoldClusterRequest, context call: ServerContext) async throws
        -> Covey_V1_ChangeClusterResponse
    {
        _ = try identity()
        try await nodes.require(.failover)
        try await FailoverOverrides(context: context).hold(
            for: .milliseconds(try request.duration.milliseconds("duration")))
        return .init()
    }

    func status(request: Covey_V1_ClusterStatusRequest, context call: ServerContext) async throws
        -> Covey_V1_ClusterStatus
    {
        var status = try host().status
        guard status.state == .member else { return Covey_V1_ClusterStatus(status) }
        do {
            status.nodes = try await withDeadline(.seconds(5), "reading the nodes") { try await context.listNodes() }
        } catch let error as CoveyError where error.code == .unavailable || error.code == .deadline {
            let survivor = try identity().isVoter && status.store == nil
            throw CoveyError(
                .unavailable,
                "the cluster has no quorum, or this node is cut off from it; its HA VMs are killed unless there is a hold, "
                    + "and its other VMs keep running",
                remedy: survivor
                    ? "start the other voters; if they are permanently lost: covey cluster restore --survivor"
                    : "check the voters, and this host's connection to them", retryable: false)
        }
        status.warnings = Self.warnings(status) + context.storeConditions().filter { $0.state == .no }.map(\.message)
        if let awaited = try await context.repositories.restores.awaited(), !awaited.isEmpty {
            let wait = Restores.waiting(for: awaited)
            status.warnings.append("\(wait.message); \(wait.remedy ?? "")")
        }
        status.warnings += try await context.unprotectedMachines() + context.unprotectedVolumes()
        status.warnings += try await context.unprotectedStacks()
        if let end = try await context.repositories.fencing.holdEnd() {
            status.warnings.append("no VM fails over until \(end); covey cluster hold 0s ends that")
        }
        if let rotation = try await context.repositories.trust.rotation() {
            let waiting = status.nodes.filter { !rotation.acknowledged.contains($0.metadata.id) }.map(\.metadata.name)
            status.rotatingCA = true
            status.warnings.append("the rotation of the CA is waiting for \(waiting.joined(separator: ", "))")
        }
        return Covey_V1_ClusterStatus(status)
    }

    func rotateCA(request: Covey_V1_RotateCARequest, context call: ServerContext) async throws
        -> Covey_V1_ChangeClusterResponse
    {
        let (identity, all) = (try identity(), try await context.listNodes())
        try ClusterFeature.caRotation.require(on: all)
        if let absent = all.first(where: { !$0.isReady || $0.status.address == nil }) {
            throw CoveyError(
                .conflict, "node \(absent.metadata.name) is silent or has not joined, and a rotation needs every node",
                remedy: "start it, or remove it: covey node rm \(absent.metadata.name)")
        }
        if !identity.isVoter, let voter = all.first(where: \.status.voter) {
            throw OnOtherNode(voter.metadata.id, refusal: CoveyError(.unavailable, "this node is not a voter"))
        }
        let tokens = context.repositories.joinTokens
        for token in try await tokens.list() { try await tokens.remove(token.id) }
        try await host().signer().rotate()
        return .init()
    }

    func checkPeers(
        request: Covey_V1_CheckPeersRequest, context call: ServerContext
    ) async throws -> Covey_V1_CheckPeersResponse {
        guard let host = context.cluster, host.identity != nil else { return .init() }
        let mtu = try await context.repositories.networks.list().items.map(\.spec.mtu).max() ?? 0
        let others = try await nodes.list().items.filter { $0.metadata.id != context.settings.node }
        let findings = try await withThrowingTaskGroup(of: [Finding].self) { group in
            for node in others { group.addTask { try await host.probe(node, mtu: mtu) } }
            return try await group.reduce([], +).sorted { $0.check < $1.check }
        }
        var response = Covey_V1_CheckPeersResponse()
        response.items = findings.map { finding in
            .with {
                ($0.check, $0.passed, $0.message) = (finding.check, finding.state == .pass, finding.message)
                if let remedy = finding.remedy { $0.remedy = remedy }
            }
        }
        return response
    }

    func createToken(
        request: Covey_V1_CreateJoinTokenRequest, context call: ServerContext
    ) async throws -> Covey_V1_CreateJoinTokenResponse {
        let ttl = Duration.milliseconds(request.hasTtl ? try request.ttl.milliseconds("ttl") : 3_600_000)
        let uses = request.hasUses ? request.uses : 1
        guard (Duration.seconds(1)...(.seconds(30 * 86400))).contains(ttl), (1...1000).contains(uses) else {
            throw CoveyError(
                .invalid, "the token's limits are out of range", remedy: "use --ttl 1s to 30d and --uses 1 to 1000")
        }
        let ca = try identity().ca
        let voters = try await context.listNodes().filter(\.status.voter).sorted { $0.isReady && !$1.isReady }
        let text = TokenText(ca: ca, voters: voters.compactMap(\.status.address))
        let token = try await context.repositories.joinTokens.create(
            id: text.id, secret: text.secret, ttl: ttl, uses: Int(uses))
        return .with { ($0.token, $0.secret) = (Covey_V1_JoinToken(token), text.description) }
    }

    func listTokens(
        request: Covey_V1_ListJoinTokensRequest, context call: ServerContext
    ) async throws -> Covey_V1_ListJoinTokensResponse {
        let tokens = try await context.repositories.joinTokens.list()
        return .with { $0.items = tokens.map { Covey_V1_JoinToken($0) } }
    }

    func deleteToken(
        request: Covey_V1_DeleteJoinTokenRequest, context call: ServerContext
    ) async throws -> Covey_V1_ChangeClusterResponse {
        try await context.repositories.joinTokens.remove(request.id)
        return .init()
    }

    /// Returns what was lost with the node.
    @discardableResult
    private func remove(_ node: Node, isLost: Bool = false) async throws -> [String] {
        let (id, name) = (node.metadata.id, node.metadata.name)
        let isSilent = try await !context.silent(among: [id]).isEmpty
        guard try isSilent || host().identity != nil else {
            throw CoveyError(.conflict, "the daemon of node \(name) is running", remedy: "stop it first")
        }
        if node.status.voter, try await nodes.list().items.count(where: \.status.voter) == 1 {
            throw CoveyError(
                .conflict, "node \(name) is the cluster's only voter",
                remedy: try host().identity == nil
                    ? "if this host has restored the cluster's backup, run covey cluster init first"
                    : "add nodes until there are three voters, or keep it as a cluster of one")
        }
        if isLost, isSilent { try await context.repositories.restores.excuse(id) }
        try await context.repositories.restores.requireFinished()
        let evacuated = isLost ? try await FailoverOverrides(context: context).evacuate(node) : []
        let removal = NodeRemoval(node, from: context.repositories, isLost: isLost)
        try await removal.check(isSilent: isSilent)
        try await host().removeMember(of: node)
        return try await evacuated + removal.perform()
    }

    /// The records of a joining host are replaced by the cluster's.
    private func checkEmpty(_ node: Node) async throws {
        do {
            try await NodeRemoval(node, from: context.repositories).check(isSilent: false, ignoring: [.image, .kernel])
        } catch let error
            as CoveyError
            where error.code == .conflict
        {
            let isRestored = try await nodes.isCluster()
            let advice = isRestored ? "use a token of the cluster that this host belongs to" : "delete them"
            throw CoveyError(
                .conflict, "only an empty host can join: \(error.message)",
                remedy: "\(advice), or make this host the first node with covey cluster init")
        }
    }

    private static func warnings(_ status: ClusterStatus) -> [String] {
        var found = status.nodes.filter { !$0.isReady }.map { "node \($0.metadata.name) sends no heartbeats" }
        found += status.nodes.filter { $0.status.address == nil }.map {
            "node \($0.metadata.name) shares the store but has not joined: run covey cluster join there"
        }
        for node in status.nodes {
            guard let trouble = node.status.conditions.first(where: { $0.type == .schedulable }) else {
                continue
            }
            found.append("node \(node.metadata.name) takes no new VMs: \(trouble.message)")
        }
        found += status.nodes.compactMap { Voters.obstacle(for: $0, among: status.nodes) }
        found += status.nodes.flatMap { node in
            node.status.conditions.filter { $0.type == .networksReady && $0.state == .no }
                .map { "node \(node.metadata.name): \($0.message)" }
        }
        let features = Set(status.nodes.flatMap(\.status.features))
        for node in status.nodes {
            let missing = features.subtracting(node.status.features).sorted().joined(separator: ", ")
            if !missing.isEmpty { found.append("off until node \(node.metadata.name) is upgraded: \(missing)") }
        }
        let voters = status.nodes.filter(\.status.voter)
        if voters.count == 1, let name = voters.first?.metadata.name {
            let loss =
                status.store == nil ? "the cluster cannot survive its loss" : "without it no certificate is issued"
            found.append("node \(name) is the only voter, and \(loss); three nodes can lose any one")
        } else if status.store == nil, voters.count(where: \.isReady) <= voters.count / 2 + 1 {
            found.append("the loss of one more voter would cost the quorum")
        }
        return found
    }

    private func host() throws(CoveyError) -> any ClusterHost {
        guard let host = context.cluster else {
            throw CoveyError(.unsupported, "this server cannot be part of a cluster")
        }
        return host
    }

    private func identity() throws(CoveyError) -> NodeIdentity {
        guard let identity = try host().identity else {
            throw CoveyError(
                .conflict, "this host is not in a cluster", remedy: "create one: covey cluster init --advertise ADDRESS"
            )
        }
        return identity
    }
}
