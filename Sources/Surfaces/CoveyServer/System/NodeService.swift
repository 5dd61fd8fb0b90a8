package import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
package import GRPCCore

/// `covey.v1.Nodes`.
package struct NodeService: Covey_V1_Nodes.SimpleServiceProtocol, APIService {
    static let declaration = ServiceDeclaration(
        "covey.v1.Nodes",
        [
            RPC("Update", .cluster((.node, .change)), .patch("nodes/{name}")),
            RPC("Drain", .cluster((.node, .change), (.vm, .change)), .post("nodes/{name}/drain", .events)),
            RPC("Rebalance", .cluster((.node, .change), (.vm, .change)), .post("cluster/rebalance", .events)),
            RPC("Explain", .tenant((.vm, .read)), .get("vms/{name}/placement")),
        ],
        models: [
            ModelForm(Covey_V1_DrainStep.self, DrainStep.init), ModelForm(Covey_V1_NodeVerdict.self, NodeVerdict.init),
        ])

    let context: ServiceContext

    package func update(
        request: Covey_V1_UpdateNodeRequest, context call: ServerContext
    ) async throws -> Covey_V1_Node {
        let change = NodeChange(request)
        guard change != NodeChange() else {
            throw CoveyError(.invalid, "the request changes nothing", remedy: "set a label, a taint or a policy")
        }
        let (nodes, validation) = (context.repositories.nodes, context.validation)
        let updated = try await nodes.update(try await nodes.get(named: request.name).metadata.id) { node in
            try change.apply(to: &node)
            try validation.check(labels: node.metadata.labels)
        }
        return Covey_V1_Node(updated)
    }

    package func drain(
        request: Covey_V1_DrainNodeRequest, response: RPCWriter<Covey_V1_DrainStep>, context call: ServerContext
    ) async throws {
        try await Drain(context: context, node: try await context.repositories.nodes.get(named: request.name)).run {
            try await response.write(Covey_V1_DrainStep($0))
        }
    }

    package func rebalance(
        request: Covey_V1_RebalanceRequest, response: RPCWriter<Covey_V1_DrainStep>, context call: ServerContext
    ) async throws {
        try await Rebalance(context: context).run(dryRun: request.dryRun) {
            try await response.write(Covey_V1_DrainStep($0))
        }
    }

    package func explain(
        request: Covey_V1_ExplainPlacementRequest, context call: ServerContext
    ) async throws -> Covey_V1_ExplainPlacementResponse {
        let machine = try await context.machine(request.tenant, request.name)
        var response = Covey_V1_ExplainPlacementResponse()
        if machine.status.node == nil || machine.status.unscheduled != nil && machine.status.phase == .pending {
            response.nodes = try await context.verdicts(on: machine).map { Covey_V1_NodeVerdict($0) }
        }
        return response
    }
}
