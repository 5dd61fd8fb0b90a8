internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
internal import SwiftProtobuf

/// `covey.v1.Audit`. A call from another node gets this node's log alone.
struct AuditService: Covey_V1_Audit.SimpleServiceProtocol {
    static let declaration = ServiceDeclaration(
        "covey.v1.Audit",
        [
            RPC("List", .tenantOrAll(.audit, .read), .get("audit")),
            RPC("Verify", .cluster((.audit, .read)), .get("audit/verify")),
        ], models: [ModelForm(Covey_V1_AuditEntry.self, AuditEntry.init)])

    private typealias Client = Covey_V1_Audit.Client<PeerPool.Transport>

    let context: ServiceContext
    let log: AuditLog

    private static var options: CallOptions {
        var options = PeerPool.streamOptions
        options.timeout = .seconds(60)
        return options
    }

    func list(request: Covey_V1_ListAuditRequest, context call: ServerContext) async throws
        -> Covey_V1_ListAuditResponse
    {
        let scope = try Caller.acting.scope(named: request.tenant, for: Permission(.audit, .read))
        var filter = try AuditFilter(request)
        filter.tenant = scope?.description
        let request = Covey_V1_ListAuditRequest(filter)
        var (entries, response) = (try await log.entries(filter), Covey_V1_ListAuditResponse())
        for (node, answer) in try await askOthers({ try await $0.list(request, options: Self.options) }) {
            switch answer {
            case .success(let other): entries += try other.items.map { try AuditEntry($0) }
            case .failure(let error): response.unreachable[node] = error.message
            }
        }
        entries = entries.compactMap { shown($0, filter) }
        entries.sort { ($0.time, $0.node, $0.sequence) < ($1.time, $1.node, $1.sequence) }
        response.items = entries.suffix(filter.limit).map { .init($0) }
        return response
    }

    func verify(request: Covey_V1_VerifyAuditRequest, context call: ServerContext) async throws
        -> Covey_V1_VerifyAuditResponse
    {
        let own = try await log.verify()
        var items = [
            Covey_V1_AuditVerdict.with { ($0.node, $0.entries, $0.problems) = (own.node, own.entries, own.problems) }
        ]
        for (node, answer) in try await askOthers({ try await $0.verify(request, options: Self.options) }) {
            switch answer {
            case .success(let other): items += other.items
            case .failure(let error):
                items.append(.with { ($0.node, $0.problems) = (node, ["not checked: \(error.message)"]) })
            }
        }
        return .with { $0.items = items.sorted { $0.node < $1.node } }
    }

    /// A tenant learns that another was denied access to it, but not who, also not by filtering for a subject.
    private func shown(_ entry: AuditEntry, _ filter: AuditFilter) -> AuditEntry? {
        guard let own = entry.callerTenant, !Caller.acting.may(Permission(.audit, .read), in: try? Tenant(own)) else {
            return entry
        }
        var entry = entry
        (entry.subject, entry.source, entry.creator, entry.callerTenant) = ("another tenant", "-", nil, nil)
        return filter.subject == nil ? entry : nil
    }

    /// Each other node's answer, by its name.
    private func askOthers<Answer: Sendable>(
        _ ask: @escaping @Sendable (Client) async throws -> Answer
    ) async throws -> [String: Result<Answer, CoveyError>] {
        guard let peers = context.peers, Caller.current?.node == nil else { return [:] }
        let others = try await context.repositories.nodes.list().items.map(\.metadata).filter { $0.id != peers.local }
        return await withTaskGroup(of: [String: Result<Answer, CoveyError>].self) { group in
            for node in others {
                group.addTask {
                    let result: Result<Answer, CoveyError>
                    do {
                        result = .success(try await peers.call(node.id) { try await ask(Client(wrapping: $0)) })
                    } catch {
                        result = .failure(CoveyError.wrapping(error))
                    }
                    return [node.name: result]
                }
            }
            return await group.reduce(into: [:]) { $0.merge($1) { $1 } }
        }
    }
}
