internal import CoveyModel
internal import CoveyRepositories

/// The records that alerts are derived from.
struct AlertSurvey: Sendable {
    /// A condition that holds now.
    struct Finding: Sendable {
        let alert: Alert
        /// How long it must hold before it fires, because it is briefly true in normal operation.
        let delay: Duration
    }

    private static let overdueDelay: Duration = .seconds(60)
    private static let unprotectedDelay: Duration = .seconds(300)

    var machines: [VirtualMachine] = []
    var volumes: [Volume] = []
    var stacks: [(members: StackMembers, record: StackRecord)] = []
    var nodes: [Node] = []
    var silent: Set<NodeID> = []
    var isCluster: Bool = false

    /// - Parameter local: The reading node, which never counts as silent.
    static func read(_ repositories: Repositories, from local: NodeID) async throws -> AlertSurvey {
        var survey: AlertSurvey = AlertSurvey()
        survey.machines = try await repositories.machines.list().items
        survey.volumes = try await repositories.volumes.list().items
        survey.isCluster = try await repositories.nodes.isCluster()
        for member in try await repositories.placements.nodes(from: local).view.members {
            survey.nodes.append(member.node)
            if !member.isPresent { survey.silent.insert(member.node.metadata.id) }
        }
        let tenants: Set<String> = Set(try await repositories.stacks.list().items.map(\.metadata.tenant))
        for tenant in tenants.sorted() {
            for case (let members, let record?) in try await repositories.stacks.survey(Tenant(tenant)) {
                survey.stacks.append((members, record))
            }
        }
        return survey
    }

    /// Every condition that needs an operator.
    func findings(at now: Timestamp) -> [Finding] {
        var found: [Finding] = []
        func add(_ condition: String, _ subject: Alert.Subject, _ message: String?, after delay: Duration = .zero) {
            if let message { found.append(Finding(alert: Alert(condition, subject, message), delay: delay)) }
        }
        for node in nodes where silent.contains(node.metadata.id) {
            let subject: Alert.Subject = Alert.Subject(kind: "node", name: node.metadata.name)
            add("CoveyNodeDown", subject, "it sends no heartbeats", after: .seconds(60))
        }
        for machine in machines where !machine.spec.deleting {
            let subject: Alert.Subject = Alert.Subject(
                kind: "vm", tenant: machine.metadata.tenant, name: machine.metadata.name)
            if let backup = machine.backupCondition(at: now), backup.state == .no, backup.reason != "Overdue" {
                let name: String = backup.reason == "Incomplete" ? "CoveyBackupIncomplete" : "CoveyBackupFailed"
                add(name, subject, backup.message)
            }
            // The VM's condition shows a failure first, which must not resolve this alert.
            if machine.isBackupOverdue(at: now) {
                let message: String = "no scheduled backup has completed for two intervals"
                add("CoveyBackupOverdue", subject, message, after: Self.overdueDelay)
            }
            add("CoveyFailoverBlocked", subject, machine.failoverBlock?.message, after: .seconds(30))
            let shown: VirtualMachine =
                isCluster ? machine.withCurrentReplica(among: nodes, silent: silent, at: now) : machine
            add("CoveyVMUnprotected", subject, shown.whyUnprotected, after: Self.unprotectedDelay)
        }
        for volume in volumes {
            let subject: Alert.Subject = Alert.Subject(
                kind: "volume", tenant: volume.metadata.tenant, name: volume.metadata.name)
            if volume.isBackupOverdue(at: now, among: machines) {
                let message: String = "it has writes that no backup has, and no VM that follows its schedule"
                add("CoveyVolumeBackupOverdue", subject, message, after: Self.overdueDelay)
            }
            let reason: String? = volume.whyUnreplicated(among: machines)
            add("CoveyVolumeUnprotected", subject, reason, after: Self.unprotectedDelay)
        }
        for (members, record) in stacks {
            let subject: Alert.Subject = Alert.Subject(
                kind: "stack", tenant: record.metadata.tenant, name: members.name)
            for trouble in record.troubles(among: members, at: now) {
                add(trouble.kind.rawValue, subject, trouble.message, after: Self.delay(of: trouble.kind))
            }
        }
        return found
    }

    private static func delay(of kind: StackTrouble.Kind) -> Duration {
        switch kind {
        case .backupFailed, .drillFailed: .zero
        case .incomplete, .backupOverdue, .drillOverdue: overdueDelay
        }
    }
}
