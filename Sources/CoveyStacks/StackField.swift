internal import CoveyModel

/// A field of what a stack holds: its name, which is that of the command line's option, and what may stand there.
package struct StackField: Sendable {
    /// How a value is written in a file.
    package enum Form: Sendable {
        /// One text, which may be the only one of these words.
        case text(words: [String] = [])
        case number(ClosedRange<Int64>)
        case flag
        /// Texts in their order.
        case list
        /// Texts whose order says nothing.
        case set
        case map
    }

    /// Its name.
    package let name: String
    /// What it is for, for people and editors.
    package let about: String
    /// How it is written.
    package let form: Form
    /// What one that exists becomes: changed in place, or only by another in its place.
    package let isFixed: Bool
    /// Whether a file must say it.
    package let isRequired: Bool
    /// Each text as it is always written; nil for what means nothing.
    let canonical: @Sendable (String) -> [String]?
    /// Whether it is a command: an argument may be empty, and a single string is split into words.
    let isCommand: Bool
    /// What is to be written, for the remedy.
    package let example: String
    /// Whether what is there is what was declared, where a declaration may leave parts open.
    private(set) var fits: (@Sendable (_ there: StackValue, _ declared: StackValue) -> Bool)?

    init(
        _ name: String, _ form: Form, _ example: String, isFixed: Bool = false, isRequired: Bool = false,
        isCommand: Bool = false, about: String,
        canonical: @escaping @Sendable (String) -> [String]? = { [$0] }
    ) {
        self.name = name
        self.form = form
        self.example = example
        self.isFixed = isFixed
        self.isRequired = isRequired
        self.isCommand = isCommand
        self.about = about
        self.canonical = canonical
    }

    func fitting(_ fits: @escaping @Sendable (StackValue, StackValue) -> Bool) -> StackField {
        var field = self
        field.fits = fits
        return field
    }

    /// Whether a declaration is fulfilled.
    package func isFulfilled(_ declared: StackValue, by there: StackValue?) -> Bool {
        guard let there else { return declared == empty }
        return fits?(there, declared) ?? (there == declared)
    }

    /// What a field means that is not there.
    package var empty: StackValue? {
        switch form {
        case .list, .set: .list([])
        case .map: .map([:])
        case .flag: .flag(false)
        case .text, .number: nil
        }
    }
}

extension StackField {
    static let ofNetworks = [
        StackField("block", .text(), "10.90.0.0/24", isFixed: true, about: "IPv4 subnet (default: a free one).") {
            AddressBlock($0).map { [$0.description] }
        },
        StackField("block6", .text(), "auto", isFixed: true, about: "IPv6 subnet: a /64, or auto.") {
            IPv6Choice($0).map { [$0.description] }
        }.fitting { there, declared in declared == .text("auto") ? there != .text("none") : there == declared },
        StackField("mtu", .number(1280...65_535), "1450", about: "MTU in bytes."),
        StackField("shared", .flag, "true", about: "Allow traffic to and from other shared networks."),
        StackField("hostAccess", .flag, "true", about: "Allow VMs to reach services on the host."),
        StackField(
            "egress", .text(), "closed", about: "Egress policy: open, closed or a comma-separated list of rules."
        ) {
            EgressPolicy($0).map { [$0.description] }
        },
        fixedLabels,
    ]

    static let ofVolumes = [
        StackField("size", .text(), "10G", isRequired: true, about: "Size of the volume. It can only grow.") {
            ByteCount($0).map { [$0.description] }
        },
        StackField("raw", .flag, "true", isFixed: true, about: "Do not create a file system."), fixedLabels,
    ]

    static let ofImages = [
        StackField("pull", .text(), "docker.io/library/nginx:1.27", about: "Registry reference to pull."),
        StackField("build", .text(), "debian:bookworm", about: "Source to build: debian or debian:SUITE."),
    ]

    static let ofMachines = [
        StackField("image", .text(), "debian", isFixed: true, isRequired: true, about: "The image."),
        StackField("kernel", .text(), "6.1.0-42-cloud-amd64", isFixed: true, about: "The kernel."),
        StackField("cpus", .number(1...1024), "2", about: "Virtual CPUs."),
        StackField("memory", .text(), "512M", about: "Memory.") { ByteCount($0).map { [$0.description] } },
        StackField("disk", .text(), "4G", about: "Size of the root disk; it grows and never shrinks.") {
            ByteCount($0).map { [$0.description] }
        },
        StackField(
            "command", .list, "nginx", isFixed: true, isCommand: true,
            about: "Replaces both the image's entrypoint and its command."),
        StackField(
            "shares", .list, "/srv/site:/var/www:ro", isFixed: true,
            about: "Folders of the host and where the VM sees them: HOSTDIR:PATH[:ro]."
        ) { text in
            guard var folder = SharedFolder(text), folder.hostPath.hasPrefix("/") else { return nil }
            folder.path = plain(folder.path)
            return [folder.text]
        },
        StackField(
            "volumes", .list, "data:/var/lib/data", about: "Volumes and where the VM sees them: NAME:PATH[:ro]."
        ) { VolumeMount($0).map { ["\($0.volume):\(plain($0.path))\($0.readOnly ? ":ro" : "")"] } },
        StackField(
            "scratch", .text(), "1G:/scratch", isFixed: true, about: "A disk that lives and dies with the VM."
        ) { ScratchDisk($0).map { ["\($0.size):\(plain($0.path))"] } },
        StackField(
            "networks", .list, "front:ip=10.90.0.7", about: "Networks: NET[:ip=ADDRESS,ip6=ADDRESS,mac=MAC]."
        ) { NetworkAttachment($0).map { [$0.text] } }.fitting(attachmentsFit),
        StackField("ports", .set, "8080:80", about: "Published ports: [BIND:]HOST:GUEST[/udp], or ranges.") {
            PublishedPort.list($0).map { $0.map(\.description) }
        },
        StackField(
            "egress", .text(), "closed",
            about: "What it reaches outside: open, closed, RULE,… or network (what its networks say)."
        ) { EgressChoice($0).map { [$0.description] } },
        StackField("env", .map, "KEY: value", about: "Environment of its programs."),
        labels,
        StackField("description", .text(), "the shop's database", about: "What it is, for people."),
        StackField(
            "restart", .text(), "on-failure:3", about: "What happens after a crash: never, on-failure[:N] or always."
        ) { RestartPolicy(input: $0).map { [$0.description] } },
        StackField(
            "driver", .text(words: DriverName.allCases.map(\.rawValue)), "qemu", isFixed: true, about: "The VMM."
        ) { DriverName(ignoringCase: $0).map { [$0.rawValue] } },
        StackField(
            "accel", .text(words: Accelerator.allCases.map(\.rawValue)), "auto", isFixed: true,
            about: "The accelerator."
        ) { Accelerator(ignoringCase: $0).map { [$0.rawValue] } },
        StackField(
            "ready", .text(), "http:80/", isFixed: true,
            about: "When it counts as ready: image, agent, booted, exec:COMMAND, tcp:PORT, http:PORT/PATH."
        ) { text in
            if ["image", "agent", "booted"].contains(text.lowercased()) { return [text.lowercased()] }
            return Probe(text).map { [$0.action.description] }
        },
        StackField(
            "health", .text(), "http:80/healthz",
            about: "Whether it is well: exec:COMMAND, tcp:PORT or http:PORT/PATH, every 10 seconds."
        ) { Probe.Action($0).map { [$0.description] } },
        StackField(
            "healthAction", .text(words: HealthAction.allCases.map(\.rawValue)), "restart",
            about: "What happens to one that is not well."),
        StackField("idleStop", .text(), "2h", about: "After how long without use it is stopped.") {
            Duration(text: $0).map { [$0.text] }
        },
        StackField("startAtBoot", .flag, "true", about: "Whether it is started with its host."),
        StackField(
            "onHostShutdown", .text(words: HostShutdownAction.allCases.map(\.rawValue)), "stay-down",
            about: "What happens when its host goes down."),
        StackField("protected", .flag, "true", about: "Whether it cannot be deleted."),
        StackField("after", .set, "db", about: "VMs of this stack that are ready before it is made."),
    ]

    private static let labels = StackField("labels", .map, "tier: web", about: "Labels.")
    /// Networks and volumes keep the labels that they were made with.
    private static let fixedLabels = StackField("labels", .map, "tier: web", isFixed: true, about: "Labels.")

    /// A path as the daemon keeps it: without `/` at its end.
    private static func plain(_ path: String) -> String {
        var path = path
        while path.utf8.count > 1, path.hasSuffix("/") { path.removeLast() }
        return path
    }

    /// What a declaration leaves open is as the machine has it.
    private static let attachmentsFit: @Sendable (StackValue, StackValue) -> Bool = { there, declared in
        guard case .list(let there) = there, case .list(let declared) = declared, there.count == declared.count else {
            return false
        }
        return zip(there, declared).allSatisfy { pair in
            guard let has = NetworkAttachment(pair.0), let wants = NetworkAttachment(pair.1) else { return false }
            return has.network == wants.network && (wants.address == nil || wants.address == has.address)
                && (wants.address6 == nil || wants.address6 == has.address6)
                && (wants.mac == nil || wants.mac == has.mac)
        }
    }
}

extension SharedFolder {
    /// The text that ``init(_:)`` reads.
    var text: String { "\(hostPath):\(path)\(readOnly ? ":ro" : "")" }
}

extension NetworkAttachment {
    /// The text that ``init(_:)`` reads.
    var text: String {
        let choices = [
            address.map { "ip=\($0)" }, address6.map { "ip6=\($0)" }, mac.map { "mac=\($0)" },
        ].compactMap { $0 }
        return choices.isEmpty ? network : "\(network):\(choices.joined(separator: ","))"
    }
}
