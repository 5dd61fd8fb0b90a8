/// What becomes of one stored field of ``MachineSpec`` in a VM that derives from another.
///
/// `SpecFieldTests` fails for a field without a row, and for a row that says something else than the code does.
package struct SpecField: Sendable {
    package enum Rule: Sendable {
        /// It has the original's value.
        case keeps
        /// It has the default. A successor has what its template, file or command says.
        case drops
        /// The derivation has a rule of its own for it.
        case adjusts
    }

    package let name: String
    /// In a clone or a fork: ``MachineClone``.
    package let copy: Rule
    /// In a VM from a backup: ``RestoredMachine``.
    package let restore: Rule
    /// In the next writer of its volumes: ``Succession``.
    package let successor: Rule
    private let drop: @Sendable (inout MachineSpec) -> Void

    private init(_ name: String, copy: Rule, restore: Rule, successor: Rule) {
        self.name = name
        self.copy = copy
        self.restore = restore
        self.successor = successor
        drop = { _ in }
    }

    /// A field that a copy drops.
    private init(_ name: String, restore: Rule, successor: Rule, drop: @escaping @Sendable (inout MachineSpec) -> Void)
    {
        self.name = name
        copy = .drops
        self.restore = restore
        self.successor = successor
        self.drop = drop
    }

    package static let all = [parts, networking, options, protection, requests, owners].flatMap(\.self)

    /// Gives all fields that a copy drops their defaults.
    static func dropForCopy(from spec: inout MachineSpec) { for field in all { field.drop(&spec) } }

    private static let blank = MachineSpec(image: "", wanted: .stopped)

    private static let parts: [SpecField] = [
        SpecField("image", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("imageID", copy: .keeps, restore: .adjusts, successor: .drops),
        SpecField("kernel", copy: .keeps, restore: .adjusts, successor: .drops),
        SpecField("kernelID", copy: .keeps, restore: .adjusts, successor: .drops),
        SpecField("nextKernel", copy: .keeps, restore: .drops, successor: .drops),
        SpecField("cpus", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("memory", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("disk", copy: .keeps, restore: .adjusts, successor: .drops),
        SpecField("volumes", copy: .adjusts, restore: .adjusts, successor: .drops),
        SpecField("unclaimedVolumes", copy: .adjusts, restore: .adjusts, successor: .drops),
        SpecField("scratch", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("shares", copy: .adjusts, restore: .drops, successor: .drops),
        SpecField("files", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("sshKeys", copy: .keeps, restore: .keeps, successor: .drops),
    ]

    private static let networking: [SpecField] = [
        SpecField("networks", copy: .adjusts, restore: .adjusts, successor: .drops),
        SpecField("ports", copy: .adjusts, restore: .adjusts, successor: .drops),
        SpecField("unclaimedPorts", copy: .adjusts, restore: .adjusts, successor: .drops),
        SpecField("clusterPorts", copy: .adjusts, restore: .keeps, successor: .drops),
        SpecField("egress", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("networkLimit", copy: .keeps, restore: .keeps, successor: .drops),
    ]

    private static let options: [SpecField] = [
        SpecField("driver", copy: .keeps, restore: .adjusts, successor: .drops),
        SpecField("driverSelection", copy: .keeps, restore: .adjusts, successor: .drops),
        SpecField("accel", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("nested", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("diskLimit", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("cpuLimit", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("program", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("environment", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("runtime", copy: .adjusts, restore: .adjusts, successor: .drops),
        SpecField("ready", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("readyProbe", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("health", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("restart", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("stopTimeoutMilliseconds", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("idleStopMilliseconds", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("idleMilliseconds", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("autoResumeMilliseconds", copy: .keeps, restore: .drops, successor: .drops),
        SpecField("startAtBoot", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("onHostShutdown", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("claimsAtStart", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("forksVolumes", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("hasTenantCA", copy: .keeps, restore: .drops, successor: .drops),
        SpecField("description", copy: .keeps, restore: .keeps, successor: .drops),
        SpecField("annotations", copy: .keeps, restore: .keeps, successor: .drops),
    ]

    private static let protection: [SpecField] = [
        SpecField("placement", copy: .adjusts, restore: .adjusts, successor: .adjusts),
        SpecField("backups", restore: .drops, successor: .keeps) { $0.backups = blank.backups },
        SpecField("snapshots", restore: .drops, successor: .drops) { $0.snapshots = blank.snapshots },
        SpecField("protected", restore: .keeps, successor: .drops) { $0.protected = blank.protected },
        SpecField("removeWhenStopped", restore: .drops, successor: .drops) {
            $0.removeWhenStopped = blank.removeWhenStopped
        },
        SpecField("awaitsAttach", restore: .drops, successor: .drops) { $0.awaitsAttach = blank.awaitsAttach },
        SpecField("expiresAt", restore: .drops, successor: .drops) { $0.expiresAt = blank.expiresAt },
        SpecField("pendingTTL", restore: .drops, successor: .drops) { $0.pendingTTL = blank.pendingTTL },
        SpecField("onExpiry", copy: .keeps, restore: .drops, successor: .drops),
    ]

    private static let requests: [SpecField] = [
        SpecField("wanted", restore: .drops, successor: .drops) { $0.wanted = blank.wanted },
        SpecField("startRequest", restore: .drops, successor: .drops) { $0.startRequest = blank.startRequest },
        SpecField("restartRequest", restore: .drops, successor: .drops) { $0.restartRequest = blank.restartRequest },
        SpecField("forceStop", restore: .drops, successor: .drops) { $0.forceStop = blank.forceStop },
        SpecField("powersOff", restore: .drops, successor: .drops) { $0.powersOff = blank.powersOff },
        SpecField("suspends", restore: .drops, successor: .drops) { $0.suspends = blank.suspends },
        SpecField("sleeps", restore: .drops, successor: .drops) { $0.sleeps = blank.sleeps },
        SpecField("startsCold", restore: .drops, successor: .drops) { $0.startsCold = blank.startsCold },
        SpecField("hold", restore: .drops, successor: .drops) { $0.hold = blank.hold },
        SpecField("fork", restore: .drops, successor: .drops) { $0.fork = blank.fork },
        SpecField("migration", copy: .keeps, restore: .drops, successor: .drops),
        SpecField("deleting", restore: .drops, successor: .drops) { $0.copyDeletion(isDeleting: false, reason: nil) },
        SpecField("deletionReason", restore: .drops, successor: .drops) {
            $0.copyDeletion(isDeleting: false, reason: nil)
        },
    ]

    private static let owners: [SpecField] = [
        SpecField("source", copy: .adjusts, restore: .drops, successor: .drops),
        SpecField("origin", restore: .drops, successor: .drops) { $0.origin = blank.origin },
        SpecField("pool", restore: .drops, successor: .drops) { $0.pool = blank.pool },
        SpecField("task", restore: .drops, successor: .drops) { $0.task = blank.task },
        SpecField("service", restore: .drops, successor: .drops) { $0.service = blank.service },
        SpecField("commandExec", restore: .drops, successor: .drops) { $0.commandExec = blank.commandExec },
    ]
}
