package import CoveyModel

extension StackField {
    static let ofNetworks = [
        StackField("block", .text(), "10.90.0.0/24", isFixed: true, about: "IPv4 subnet (default: a free one).") {
            AddressBlock($0).map { [$0.description] }
        },
        StackField(
            "block6", .text(), "auto", isFixed: true, standard: .text("none"), about: "IPv6 subnet: a /64, or auto."
        ) {
            IPv6Choice($0).map { [$0.description] }
        }.fitting { there, declared in declared == .text("auto") ? there != .text("none") : there == declared },
        StackField("mtu", .number(1280...65_535), "1450", standard: .number(1450), about: "MTU in bytes."),
        StackField("shared", .flag, "true", about: "Allow traffic to and from other shared networks."),
        StackField("hostAccess", .flag, "true", about: "Allow VMs to reach services on the host."),
        StackField(
            "egress", .text(), "closed", standard: .text("open"),
            about: "Egress policy: open, closed or a comma-separated list of rules."
        ) {
            EgressPolicy($0).map { [$0.description] }
        },
        fixedLabels,
    ]

    static let ofVolumes = [
        StackField("size", .text(), "10G", isRequired: true, about: "Size of the volume. It can only grow.") {
            // The daemon rounds up to whole MiB.
            ByteCount($0).map {
                [ByteCount($0.bytes > 1 << 20 ? (($0.bytes - 1) >> 20 &+ 1) &<< 20 : $0.bytes).description]
            }
        },
        StackField("raw", .flag, "true", isFixed: true, about: "Do not create a file system."), fixedLabels,
    ]

    static let ofImages = [
        StackField("pull", .text(), "docker.io/library/nginx:1.27", about: "Registry reference to pull."),
        StackField("build", .text(), "debian:bookworm", about: "Source to build: debian or debian:SUITE."),
    ]

    static let ofMachines = MachineField.all.map(\.key) + backupSchedule
    static let ofServices = serviceSettings + ofMachines

    /// The keys of a service whose change replaces no replica.
    package static let serviceSettings = [
        StackField(
            "replicas", .number(0...Int64(ServiceSpec.mostReplicas)), "3", about: "Number of replicas (default: 1)."),
        time("minReady", .seconds(10), about: "How long a new replica must stay ready before an old one leaves."),
        time("progressDeadline", .seconds(300), about: "How long a new replica may take to get ready."),
        time("drainTimeout", .seconds(30), about: "How long an old replica may keep its connections."),
    ]

    /// The keys of `covey backup schedule`. Their change replaces no VM.
    static let backupSchedule: [StackField] = [
        interval(
            "backupEvery", "1h", about: "Interval between backups, from 1m to 366d, or none. It needs backupKeep."),
        StackField("backupKeep", .number(1...1000), "48", about: "Number of scheduled backups to keep."),
        StackField(
            "backupKeepDaily", .number(0...1000), "7", standard: .number(0),
            about: "Also keep one backup of each of this many days."),
        StackField(
            "backupKeepWeekly", .number(0...1000), "8", standard: .number(0),
            about: "Also keep one backup of each of this many weeks."),
        StackField("backupStore", .text(), "offsite", about: "The backup store, if there are several."),
        StackField(
            "backupInclude", .set, "/srv/config", about: "Shared host directories to back up, which are not by default."
        ),
        StackField(
            "backupExclude", .set, "/srv/cache", about: "Shared host directories, or parts of them, to leave out."),
    ]

    /// The keys of drills, which only a whole stack has.
    static let drillSchedule: [StackField] = [
        interval(
            "backupVerifyEvery", "7d", about: "Interval between drills of the newest backup, from 1m to 366d, or none."),
        StackField(
            "backupVerifyIn", .text(), "db", standard: .unset,
            about: "The VM or service that runs backupVerifyCommand, if the stack has several."),
        StackField("backupVerifyCommand", .list, "pg_isready", about: "A command that has to succeed in each drill."),
    ]

    /// All keys of a schedule.
    static let ofStacks: [StackField] = backupSchedule + drillSchedule

    /// Whether its items are the words of a command.
    var hasWords: Bool { isCommand || name == "backupVerifyCommand" }

    private static func interval(_ name: String, _ example: String, about: String) -> StackField {
        StackField(name, .text(), example, standard: .text("none"), about: about) { text in
            guard text != "none" else { return [text] }
            guard let every = Duration(text: text), (Duration.seconds(60)...(.seconds(366 * 86_400))).contains(every)
            else { return nil }
            return [every.text]
        }
    }

    private static func time(_ name: String, _ standard: Duration, about: String) -> StackField {
        StackField(name, .text(), standard.text, standard: .text(standard.text), about: about) {
            Duration(text: $0).map { [$0.text] }
        }
    }

    /// Networks and volumes keep the labels that they were created with.
    private static let fixedLabels = StackField("labels", .map, "tier: web", isFixed: true, about: "Labels.")
}
