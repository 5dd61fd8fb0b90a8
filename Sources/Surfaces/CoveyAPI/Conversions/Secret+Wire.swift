package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_Secret {
    package init(_ model: Secret) {
        self.init()
        metadata = Covey_V1_Metadata(model.metadata)
        spec.hosts = model.spec.hosts.map(\.description)
        status.updatedAt = Google_Protobuf_Timestamp(model.status.updatedAt)
    }
}

extension Secret {
    package init(_ message: Covey_V1_Secret) throws(CoveyError) {
        self.init(
            metadata: try Metadata(message.metadata),
            spec: SecretSpec(hosts: try message.spec.hosts.map(HostPattern.init(checking:))),
            status: SecretStatus(updatedAt: try Timestamp(message.status.updatedAt)))
    }
}

extension Covey_V1_HeaderRule {
    init(_ model: HeaderRule) {
        self.init()
        host = model.host.description
        name = model.name
        value = model.value
    }
}

extension HeaderRule {
    init(message: Covey_V1_HeaderRule) throws(CoveyError) {
        self.init(host: try HostPattern(checking: message.host), name: message.name, value: message.value)
    }
}

extension Covey_V1_SecretChange {
    init(_ model: SecretChange) {
        self.init()
        added = model.added.map(\.description)
        removed = model.removed
        headers = (model.headers ?? []).map { Covey_V1_HeaderRule($0) }
        replaceHeaders = model.headers != nil
    }
}

extension SecretChange {
    init(_ message: Covey_V1_SecretChange) throws(CoveyError) {
        self.init(
            added: try message.added.map { text throws(CoveyError) in try SecretUse(wire: text, "secrets.added") })
        removed = message.removed
        if message.replaceHeaders || !message.headers.isEmpty {
            headers = try message.headers.map(HeaderRule.init(message:))
        }
    }
}
