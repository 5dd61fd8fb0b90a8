package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_RoleGrant {
    /// The message of a grant.
    package init(_ model: RoleGrant) {
        self.init()
        (subject, role) = (model.subject, model.role)
        if let name = model.tenant { tenant = name }
    }
}

extension RoleGrant {
    /// The value of a message.
    package init(_ message: Covey_V1_RoleGrant) {
        self.init(subject: message.subject, role: message.role, tenant: message.hasTenant ? message.tenant : nil)
    }
}

extension Covey_V1_Role {
    /// The message of a role.
    package init(_ model: Role) {
        self.init()
        (name, permissions) = (model.metadata.name, model.spec.permissions)
        grants = model.status.grants.map { .init($0) }
        if let name = model.metadata.tenant { tenant = name }
        if let time = model.metadata.createdAt { createdAt = Google_Protobuf_Timestamp(time) }
    }
}

extension Role {
    /// The value of a message.
    package init(_ message: Covey_V1_Role) throws(CoveyError) {
        self.init(
            AccessMetadata(
                name: message.name, tenant: message.hasTenant ? message.tenant : nil,
                createdAt: message.hasCreatedAt ? try Timestamp(message.createdAt) : nil),
            permissions: message.permissions)
        status.grants = message.grants.map { RoleGrant($0) }
    }
}

extension Covey_V1_APIToken {
    /// The message of a token.
    package init(_ model: APIToken) {
        self.init()
        (id, name, role) = (model.metadata.id ?? "", model.metadata.name, model.spec.role)
        (expiresAt, createdBy) = (Google_Protobuf_Timestamp(model.spec.expiresAt), model.status.createdBy)
        if let name = model.metadata.tenant { tenant = name }
        if let time = model.metadata.createdAt { createdAt = Google_Protobuf_Timestamp(time) }
        if let hash = model.spec.certificate { certificate = hash }
    }
}

extension APIToken {
    /// The value of a message.
    package init(_ message: Covey_V1_APIToken) throws(CoveyError) {
        self.init(
            AccessMetadata(
                id: message.id, name: message.name, tenant: message.hasTenant ? message.tenant : nil,
                createdAt: try Timestamp(message.createdAt)),
            Spec(
                role: message.role, expiresAt: try Timestamp(message.expiresAt),
                certificate: message.hasCertificate ? message.certificate : nil), createdBy: message.createdBy)
    }
}

extension Covey_V1_CallerIdentity {
    /// The message of an identity.
    package init(_ model: CallerIdentity) {
        self.init()
        (subject, tenant, grants) = (model.subject, model.tenant, model.grants.map { .init($0) })
        if let time = model.expiresAt { expiresAt = Google_Protobuf_Timestamp(time) }
    }
}

extension CallerIdentity {
    /// The value of a message.
    package init(_ message: Covey_V1_CallerIdentity) throws(CoveyError) {
        self.init(
            subject: message.subject, tenant: message.tenant, grants: message.grants.map { RoleGrant($0) },
            expiresAt: message.hasExpiresAt ? try Timestamp(message.expiresAt) : nil)
    }
}
