/// A verb on a kind, such as `vm:read`.
package struct Permission: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// What is acted on.
    package enum Kind: String, Hashable, Sendable, CaseIterable {
        case vm, image, kernel, volume, network, snapshot, pool, operation, event, token, role, audit, tenant, node
        case task, service
        /// Backups, their stores and their schedules.
        case backup
        /// Secrets. Using one is giving it to a VM, or controlling a VM that has one.
        case secret
        /// The Prometheus metrics, which describe all tenants.
        case metrics
        /// Networks that reach the host or other tenants, chosen address blocks, and pulls from any address.
        case hostNetwork = "host-network"
        /// Published ports outside ``Permission/tenantPorts``.
        case hostPort = "host-port"
        /// Drivers other than QEMU.
        case hostDriver = "host-driver"
        /// Image builds, which run package scripts as root, and catalogs without a signature.
        case hostBuild = "host-build"
        /// Imported guest memory, which can run code in the VMM.
        case hostMemory = "host-memory"
        /// VMs and tasks that have a directory of the host.
        case hostShare = "host-share"
        /// Nested virtualization, which exposes much more of the host's KVM.
        case hostNested = "host-nested"
        /// Backup stores in a directory of the host, at a private address, or without TLS.
        case hostBackup = "host-backup"

        /// What a tenant runs.
        package static let workloads: [Kind] = [
            .vm, .image, .kernel, .volume, .network, .snapshot, .pool, .task, .service, .backup, .secret, .operation,
            .event,
        ]

        /// Whether it reaches beyond a tenant.
        package var isHost: Bool { rawValue.hasPrefix("host-") }

        /// The verbs that it has.
        package var verbs: [Verb] { isHost ? [.use] : self == .metrics ? [.read] : Verb.allCases }
    }

    /// What is done.
    package enum Verb: String, Hashable, Sendable, CaseIterable { case read, create, change, delete, use }

    /// The host ports that can be published without `host-port:use`: above those of common services, and below the
    /// kernel's ephemeral range.
    package static let tenantPorts: ClosedRange<UInt16> = 20000...32767

    /// What is acted on.
    package var kind: Kind
    /// What is done.
    package var verb: Verb

    /// Creates a permission.
    package init(_ kind: Kind, _ verb: Verb) { (self.kind, self.verb) = (kind, verb) }

    /// `vm:read`.
    package var description: String { "\(kind.rawValue):\(verb.rawValue)" }

    /// Whether it counts only if it is granted for all tenants.
    package var isClusterWide: Bool { kind == .node || kind == .metrics || kind == .tenant && verb != .read }

    package static func < (a: Permission, b: Permission) -> Bool { a.description < b.description }

    /// Reads `KIND:VERB`. `*` is every verb, or every one of ``Kind/workloads``. Errors: ``ErrorCode/invalid``.
    package static func parse(_ text: String) throws(CoveyError) -> [Permission] {
        let parts = text.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
        let kinds = parts[0] == "*" ? Kind.workloads : Kind(rawValue: parts[0]).map { [$0] } ?? []
        let found = kinds.flatMap { kind in
            kind.verbs.filter { parts.last == "*" || parts.last == $0.rawValue }.map { Permission(kind, $0) }
        }
        guard parts.count == 2, !found.isEmpty else {
            throw CoveyError(
                .invalid, "\"\(text.prefix(64))\" is not a permission",
                remedy: "write KIND:VERB. Kinds: \(Kind.allCases.map(\.rawValue).joined(separator: ", ")). "
                    + "Verbs: \(Verb.allCases.map(\.rawValue).joined(separator: ", ")); host- kinds have only use, metrics only read"
            )
        }
        return found
    }
}
