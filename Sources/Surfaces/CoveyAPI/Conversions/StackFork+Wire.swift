package import CoveyModel
internal import SwiftProtobuf

extension Covey_V1_ForkStackRequest {
    package init(_ options: StackForkOptions) {
        self.init()
        newName = options.name
        if let time = options.ttl { ttl = Google_Protobuf_Duration(milliseconds: time.wholeMilliseconds) }
        if let time = options.idle { idle = Google_Protobuf_Duration(milliseconds: time.wholeMilliseconds) }
        keep = options.keeps.map(\.rawValue).sorted()
        if let policy = options.egress { egress = policy.description }
        directories = options.directories
        dryRun = options.dryRun
    }
}

extension StackForkOptions {
    /// Errors: ``ErrorCode/invalid`` naming the field.
    package init(_ message: Covey_V1_ForkStackRequest) throws(CoveyError) {
        self.init(name: message.newName)
        if message.hasTtl { ttl = .milliseconds(try message.ttl.milliseconds("ttl")) }
        if message.hasIdle { idle = .milliseconds(try message.idle.milliseconds("idle")) }
        keeps = try Set(grants: message.keep)
        if message.hasEgress { egress = try EgressPolicy(wire: message.egress, "egress") }
        directories = message.directories
        dryRun = message.dryRun
    }
}

extension Set<StackForkOptions.Grant> {
    init(grants names: [String]) throws(CoveyError) {
        self.init()
        for name in names {
            guard let grant = StackForkOptions.Grant(rawValue: name) else {
                let known: String = StackForkOptions.Grant.allCases.map(\.rawValue).joined(separator: ", ")
                throw CoveyError(.invalid, "keep: \"\(name)\" is unknown", remedy: "use \(known)")
            }
            insert(grant)
        }
    }
}

extension Covey_V1_ForkStackResponse {
    package init(_ report: StackForkReport) {
        self.init()
        name = report.name
        notes = report.notes
        members = report.members.map { member in
            .with {
                $0.name = member.name
                $0.original = member.original
                $0.start = member.start.rawValue
                if let reason = member.reason { $0.reason = reason }
                $0.addresses = member.addresses
                $0.ports = member.ports
                $0.clusterPorts = member.clusterPorts
            }
        }
    }
}

extension StackForkReport {
    package init(_ message: Covey_V1_ForkStackResponse) {
        self.init(name: message.name)
        notes = message.notes
        members = message.members.map { given in
            var member = Member(
                name: given.name, original: given.original, start: .init(rawValue: given.start) ?? .boot)
            member.reason = given.hasReason ? given.reason : nil
            member.addresses = given.addresses
            member.ports = given.ports
            member.clusterPorts = given.clusterPorts
            return member
        }
    }
}
