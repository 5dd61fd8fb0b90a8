package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_TenantAccount {
    /// The message of a tenant.
    package init(_ model: TenantAccount) {
        self.init()
        (name, createdAt) = (model.metadata.name, Google_Protobuf_Timestamp(model.metadata.createdAt))
        (quota, usage) = (model.spec.quota.values, model.status.usage.values)
        if let policy = model.spec.reach { reach = Covey_V1_AddressPolicy(policy) }
    }
}

extension TenantAccount {
    /// The value of a message.
    package init(_ message: Covey_V1_TenantAccount) throws(CoveyError) {
        self.init(
            name: message.name, createdAt: try Timestamp(message.createdAt), quota: Amounts(message.quota),
            reach: message.hasReach ? try AddressPolicy(message.reach) : nil, usage: Amounts(message.usage))
    }
}

extension Covey_V1_AddressPolicy {
    /// The message of a policy.
    package init(_ model: AddressPolicy) {
        self.init()
        allowed = model.allowed.map(\.description)
    }
}

extension AddressPolicy {
    /// The value of a message.
    package init(_ message: Covey_V1_AddressPolicy) throws(CoveyError) { try self.init(texts: message.allowed) }
}

extension Covey_V1_AuditEntry {
    /// The message of an entry.
    package init(_ model: AuditEntry) {
        self.init()
        (sequence, time, node) = (model.sequence, Google_Protobuf_Timestamp(model.time), model.node)
        (subject, source, method, result) = (model.subject, model.source, model.method, model.result)
        if let name = model.tenant { tenant = name }
        if let name = model.resource { resource = name }
        if let id = model.requestID { requestID = id }
        if let number = model.start { start = number }
        if let id = model.resourceID { resourceID = id }
        if let name = model.creator { creator = name }
        if let name = model.callerTenant { callerTenant = name }
    }
}

extension AuditEntry {
    /// The value of a message.
    package init(_ message: Covey_V1_AuditEntry) throws(CoveyError) {
        self.init(
            time: try Timestamp(message.time), subject: message.subject, source: message.source, method: message.method,
            result: message.result)
        (sequence, node) = (message.sequence, message.node)
        if message.hasTenant { tenant = message.tenant }
        if message.hasResource { resource = message.resource }
        if message.hasRequestID { requestID = message.requestID }
        if message.hasStart { start = message.start }
        if message.hasResourceID { resourceID = message.resourceID }
        if message.hasCreator { creator = message.creator }
        if message.hasCallerTenant { callerTenant = message.callerTenant }
    }
}

extension Covey_V1_ListAuditRequest {
    /// The request for a filter.
    package init(_ model: AuditFilter) {
        self.init()
        (onlyDenials, limit) = (model.onlyDenials, Int32(clamping: model.limit))
        if let name = model.tenant { tenant = name }
        if let name = model.subject { subject = name }
        if let time = model.since { since = Google_Protobuf_Timestamp(time) }
    }
}

extension AuditFilter {
    /// The filter of a request.
    package init(_ message: Covey_V1_ListAuditRequest) throws(CoveyError) {
        guard (0...Self.largestLimit).contains(Int(message.limit)) else {
            throw CoveyError(
                .invalid, "the number of entries must be 1 to \(Self.largestLimit)", remedy: "narrow the query instead")
        }
        self.init()
        onlyDenials = message.onlyDenials
        if message.limit > 0 { limit = Int(message.limit) }
        if message.hasTenant { tenant = message.tenant }
        if message.hasSubject { subject = message.subject }
        if message.hasSince { since = try Timestamp(message.since) }
    }
}
