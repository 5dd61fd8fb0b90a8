internal import CoveyAPI
internal import CoveyModel
internal import CoveyPKI
internal import CoveyStore
internal import GRPCCore
internal import SwiftProtobuf

/// `covey.v1.Auth`.
struct AuthService: Covey_V1_Auth.SimpleServiceProtocol {
    let context: ServiceContext

    func whoAmI(request: Covey_V1_WhoAmIRequest, context call: ServerContext) -> Covey_V1_CallerIdentity {
        let caller = Caller.acting
        let grants = caller.rights?.grants ?? [RoleGrant(subject: "\(caller)", role: Role.clusterAdmin, tenant: nil)]
        return .init(
            CallerIdentity(
                subject: "\(caller)", tenant: "\(caller.home)", grants: grants, expiresAt: caller.rights?.expiresAt))
    }

    func login(request: Covey_V1_WhoAmIRequest, context call: ServerContext) -> Covey_V1_CallerIdentity {
        whoAmI(request: request, context: call)
    }

    func canI(request: Covey_V1_CanIRequest, context call: ServerContext) throws -> Covey_V1_CanIResponse {
        let (permissions, tenant) = (try Permission.parse(request.permission), try Tenant(named: request.tenant))
        return .with { $0.allowed = permissions.allSatisfy { Caller.acting.may($0, in: tenant) } }
    }

    func getCA(request: Covey_V1_GetAPIAuthorityRequest, context call: ServerContext) async throws
        -> Covey_V1_APIAuthority
    {
        try message(try await context.repositories.access.authority())
    }

    func rotateCA(request: Covey_V1_RotateAPIAuthorityRequest, context call: ServerContext) async throws
        -> Covey_V1_APIAuthority
    {
        let access = context.repositories.access
        defer { context.access.invalidate() }
        return try message(try await access.authority(replacing: try await access.authority()))
    }

    private func message(_ authority: APIAuthority) throws -> Covey_V1_APIAuthority {
        let hash = try PeerCertificate(pem: authority.certificate).hash
        return .with { ($0.certificate, $0.hash) = (authority.certificate, hash) }
    }
}
