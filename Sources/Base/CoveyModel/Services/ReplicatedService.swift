package typealias ServiceID = Identifier<ReplicatedService>

/// A number of equal VMs that are kept running, and replaced one at a time when they change.
package struct ReplicatedService: Hashable, Codable, Sendable {
    /// The label of its replicas and their volumes, with its name.
    package static let label = "covey.service"
    /// Leaves room in a DNS label for a replica's suffix.
    private static let longestName = 48

    package var metadata: Metadata<ReplicatedService>
    package var spec: ServiceSpec
    package var status: ServiceStatus

    package init(metadata: Metadata<ReplicatedService>, spec: ServiceSpec, status: ServiceStatus) {
        self.metadata = metadata
        self.spec = spec
        self.status = status
    }

    /// Errors: ``ErrorCode/invalid``.
    package static func check(name: String) throws(CoveyError) {
        try Names.checkLabel(name, kind: "service")
        guard name.utf8.count <= longestName, !["host", "gateway"].contains(name) else {
            throw CoveyError(
                .invalid, "a service cannot be named \(name)",
                remedy: "use at most \(longestName) characters, and neither host nor gateway")
        }
    }

    /// Whether the current version has been rolled out completely.
    package var isRolledOut: Bool { status.rolledOutVersion == spec.current.number }

    /// Whether a failure of the current version leads back to the previous one.
    package var rollsBackOnFailure: Bool { spec.previous?.number == status.rolledOutVersion }

    /// Begins a new version. One that was never rolled out is not kept for a rollback.
    package mutating func beginVersion(of machine: MachineSpec, imageDigest: String?) {
        if isRolledOut { spec.previous = spec.current }
        spec.latestVersion += 1
        spec.current = ServiceVersion(number: spec.latestVersion, machine: machine, imageDigest: imageDigest)
        spec.failure = nil
    }

    /// Returns to the previous version. Errors: ``ErrorCode/conflict`` if there is none.
    package mutating func rollBack(because failure: String? = nil) throws(CoveyError) {
        guard let previous = spec.previous else {
            throw CoveyError(
                .conflict, "service \(metadata.name) has no other version that was rolled out",
                remedy: "change it with covey service update", resource: ResourceReference("service", metadata.name))
        }
        spec.failure = failure.map { "version \(spec.current.number) was rolled back: \($0)" }
        spec.previous = isRolledOut ? spec.current : nil
        spec.current = previous
    }
}

package struct ServiceSpec: Hashable, Codable, Sendable {
    package static let mostReplicas = 100

    package var replicas: Int
    /// What new replicas run.
    package var current: ServiceVersion
    /// What a rollback returns to.
    package var previous: ServiceVersion?
    /// The highest number that a version has had.
    package var latestVersion: Int
    /// How long a new replica must stay ready before an old one is taken out.
    package var minReadyMilliseconds: Int64 = 10_000
    /// How long a new replica may take to get ready.
    package var progressDeadlineMilliseconds: Int64 = 300_000
    /// How long an old replica may keep its connections.
    package var drainTimeoutMilliseconds: Int64 = 30_000
    /// The schedule of each of its VMs.
    package var backups: BackupSchedule?
    /// Why the last update was rolled back automatically.
    package var failure: String?
    package var deleting = false

    package init(replicas: Int, current: ServiceVersion) {
        self.replicas = replicas
        self.current = current
        latestVersion = current.number
    }

    package var minReady: Duration { .milliseconds(minReadyMilliseconds) }
    package var progressDeadline: Duration { .milliseconds(progressDeadlineMilliseconds) }
    package var drainTimeout: Duration { .milliseconds(drainTimeoutMilliseconds) }

    /// The VMs that it may create.
    package var templates: [MachineSpec] { [current.machine, previous?.machine].compactMap(\.self) }

    /// An upper bound on the time that one replica takes to be replaced.
    package var replacementLimit: Duration {
        progressDeadline + minReady + drainTimeout + (templates.map(\.stopTimeout).max() ?? .zero) + .seconds(60)
    }
}

package struct ServiceVersion: Hashable, Codable, Sendable {
    package var number: Int
    /// The template of the replicas. A volume without an id is created for each of them.
    @Boxed package var machine: MachineSpec
    /// Nil if the image was still being built. The template's image id pins it in either case.
    package var imageDigest: String?

    package init(number: Int, machine: MachineSpec, imageDigest: String? = nil) {
        self.number = number
        self.machine = machine
        self.imageDigest = imageDigest
    }
}
