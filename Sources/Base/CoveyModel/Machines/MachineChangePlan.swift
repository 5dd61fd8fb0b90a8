/// What a driver changes of a machine that runs.
package enum LiveChange: String, Codable, Sendable, CaseIterable {
    /// The root disk grows, and its file system with it.
    case disk
    /// What disks read and write in a second.
    case diskLimit = "disk-limit"
    /// Volumes are plugged in.
    case volumes
}

/// When a change comes about.
package enum ChangeMoment: String, Codable, Sendable, CaseIterable {
    /// At once.
    case now
    /// When the machine is started the next time.
    case nextStart = "next-start"
    /// Never: as the machine is, it cannot be done.
    case refused
}

/// One field of a machine that is changed.
package struct FieldChange: Hashable, Codable, Sendable {
    /// Its name, as `spec` has it; of a list or a map with what stands in it: `volumes.data`, `labels.tier`.
    package var field: String
    /// What it was, for people; nil was nothing. Values of the environment are not said.
    package var from: String?
    /// What it becomes; nil is nothing.
    package var to: String?
    /// When.
    package var applies: ChangeMoment
    /// Why not at once; nil where there is nothing to say.
    package var reason: String?

    /// Makes a change.
    package init(field: String, from: String?, to: String?, applies: ChangeMoment = .now, reason: String? = nil) {
        self.field = field
        self.from = from
        self.to = to
        self.applies = applies
        self.reason = reason
    }
}

/// Says of a changed machine, field by field, what changes and when: a pure function, without clock and I/O.
package struct MachineChangePlan: Hashable, Sendable {
    /// The fields that differ, in the order in which people think of them.
    package private(set) var fields: [FieldChange] = []

    @Boxed private var status: MachineStatus
    private let live: Set<LiveChange>
    private let name: String

    /// Compares two states of a machine.
    ///
    /// - Parameters:
    ///   - old: The machine as it is; its status says whether it runs, and with what.
    ///   - new: The machine as it is to be; of it only spec and labels count.
    ///   - image: The size of its image, where its disk has none of its own; nil where not known.
    ///   - live: What its driver can do while it runs.
    package init(from old: VirtualMachine, to new: VirtualMachine, image: ByteCount? = nil, live: Set<LiveChange>) {
        status = old.status
        self.live = live
        name = old.metadata.name
        addDriver(old.spec, new.spec)
        addKernel(old.spec, new.spec)
        addHardware(old.spec, new.spec, image)
        addVolumes(old.spec.volumes, new.spec.volumes)
        addNetworks(old.spec, new.spec)
        addEnvironment(old.spec.environment, new.spec.environment)
        fields += MachineField.all.compactMap { $0.change(from: old, to: new) }
        for key in Set(old.metadata.labels.keys).union(new.metadata.labels.keys).sorted() {
            add("labels.\(key)", old.metadata.labels[key], new.metadata.labels[key])
        }
    }

    /// Why the change cannot be made; nil where it can. ``ErrorCode/conflict``.
    package var refusal: CoveyError? {
        guard let field = fields.first(where: { $0.applies == .refused }) else { return nil }
        return CoveyError(
            .conflict, "vm \(name) is \(status.phase.rawValue): \(field.reason ?? "\(field.field) cannot be changed")",
            remedy: "stop it first: covey vm stop \(name)", resource: ResourceReference("vm", name))
    }

    private mutating func add(
        _ field: String, _ from: String?, _ to: String?, _ moment: (ChangeMoment, String?) = (.now, nil)
    ) {
        guard from != to else { return }
        fields.append(FieldChange(field: field, from: from, to: to, applies: moment.0, reason: moment.1))
    }

    /// When something comes about that a VMM is started with.
    ///
    /// - Parameters:
    ///   - has: Whether the run that goes on has it so already.
    ///   - ability: What its driver has to be able to.
    private func moment(has: Bool?, _ ability: LiveChange?, _ why: String) -> (ChangeMoment, String?) {
        if status.phase.holdsNothing { return (.now, nil) }
        if has == true { return (.now, "the running VM already has this value") }
        guard let ability, live.contains(ability) else { return (.nextStart, why) }
        switch status.phase {
        case .running, .starting, .preparing, .scheduled: return (.now, nil)
        case .paused: return (.nextStart, "the VM is paused; applies when it is resumed")
        case .pending, .stopping, .stopped, .failed, .deleting, .unknown:
            return (.nextStart, "the VM is \(status.phase.rawValue)")
        }
    }

    private mutating func addDriver(_ old: MachineSpec, _ new: MachineSpec) {
        func shown(_ spec: MachineSpec) -> String {
            guard spec.driverSelection?.automatic == true else { return (spec.driver ?? .qemu).rawValue }
            return spec.driver.map { "auto (\($0.rawValue))" } ?? "auto"
        }
        var moment: (ChangeMoment, String?) = (.nextStart, "the root disk is converted then, if necessary")
        if status.suspended != nil {
            moment = (.refused, "another driver cannot restore its saved memory, so resume it before the stop")
        } else if !status.phase.holdsNothing {
            moment = (.refused, "the driver can only be changed while the VM is stopped")
        }
        add("driver", shown(old), shown(new), moment)
    }

    private mutating func addKernel(_ old: MachineSpec, _ new: MachineSpec) {
        guard old.nextKernel != new.nextKernel else { return }
        let waits = new.nextKernel != nil
        fields.append(
            FieldChange(
                field: "kernel", from: old.nextKernel?.name ?? old.kernel, to: new.nextKernel?.name ?? new.kernel,
                applies: waits ? .nextStart : .now,
                reason: waits ? "it needs a boot; saved memory keeps its kernel" : nil))
    }

    private mutating func addHardware(_ old: MachineSpec, _ new: MachineSpec, _ image: ByteCount?) {
        let (shape, wanted) = (status.shape, MachineShape(new))
        add(
            "cpus", "\(old.cpus)", "\(new.cpus)",
            moment(has: shape.map { $0.cpus == wanted.cpus }, nil, "CPUs cannot be changed while the VM is running"))
        add(
            "memory", old.memory.description, new.memory.description,
            moment(
                has: shape.map { $0.memory == wanted.memory }, nil, "memory cannot be changed while the VM is running"))
        var growth = moment(
            has: shape.map { $0.disk == wanted.disk }, .disk,
            "the driver or disk strategy does not support online resizing")
        if old.disk == nil, let disk = new.disk, disk < .defaultRootDisk, growth.1 == nil {
            growth.1 = "a disk that already has the default \(ByteCount.defaultRootDisk) keeps that size"
        }
        let standard = new.disk ?? ByteCount(0) > .defaultRootDisk ? image.map { max($0, .defaultRootDisk) } : image
        add("disk", (old.disk ?? standard)?.description, (new.disk ?? image)?.description, growth)
        add(
            "diskLimit", old.diskLimit?.text("iops"), new.diskLimit?.text("iops"),
            moment(
                has: shape.map { $0.diskLimit == wanted.diskLimit }, .diskLimit,
                "the driver sets disk limits only at start"))
    }

    private mutating func addVolumes(_ old: [VolumeMount], _ new: [VolumeMount]) {
        let (old, new) = (old.filter { !$0.leaving }, new.filter { !$0.leaving })
        for mount in old where !new.contains(where: { $0.volumeID == mount.volumeID }) {
            add("volumes.\(mount.volume)", mount.place, nil, removal(of: mount))
        }
        var free = status.shape?.freeSlots.count ?? 0
        for mount in new where !old.contains(where: { $0.volumeID == mount.volumeID }) {
            let has = mount.volumeID.map { status.volumes.contains($0) && !status.phase.holdsNothing }
            var moment = moment(
                has: has, .volumes, "the driver does not support disk hot-plug; restart the VM, or use --driver qemu")
            if moment == (.now, nil), !status.phase.holdsNothing {
                if status.phase != .running {
                    moment = (.nextStart, "the VM is \(status.phase.rawValue)")
                } else if let slots = status.shape?.slots {
                    if free == 0 { moment = (.nextStart, "all \(slots.count) hot-plug slots are in use") }
                    free -= 1
                } else {
                    moment = (.nextStart, "the VM was started without hot-plug slots")
                }
            }
            add("volumes.\(mount.volume)", nil, mount.place, moment)
        }
    }

    /// When a volume is gone.
    private func removal(of mount: VolumeMount) -> (ChangeMoment, String?) {
        guard let id = mount.volumeID, status.mayUse(id) else { return (.now, nil) }
        if live.contains(.volumes), status.canUnplug(id) { return (.now, nil) }
        let why =
            status.slot(of: id) == nil
            ? "this disk cannot be hot-unplugged" : "disks can only be unplugged from a running VM"
        return (.refused, "it may be using volume \(mount.volume), and \(why)")
    }

    private mutating func addNetworks(_ old: MachineSpec, _ new: MachineSpec) {
        if old.networks != new.networks {
            let isFixed = !status.allowsNetworkChange(of: old)
            fields.append(
                FieldChange(
                    field: "networks", from: old.networks.text, to: new.networks.text,
                    applies: isFixed ? .refused : .now,
                    reason: isFixed ? "networks can only be changed while the VM is stopped" : nil))
        }
    }

    private mutating func addEnvironment(_ old: [String: String], _ new: [String: String]) {
        let has = status.shape.map { $0.environment == MachineShape.digest(new) }
        let moment = moment(has: has, nil, "the environment is set when the VM starts")
        for name in Set(old.keys).union(new.keys).sorted() where old[name] != new[name] {
            fields.append(
                FieldChange(
                    field: "environment.\(name)", from: old[name].map { _ in "set" }, to: new[name].map { _ in "set" },
                    applies: moment.0, reason: moment.1))
        }
    }
}

extension FieldChange {
    /// Whether its node has something to do for it while the machine runs.
    package var isNodes: Bool { field == "disk" || field == "diskLimit" || field.hasPrefix("volumes.") }
}

extension VolumeMount {
    /// Where the machine sees it, for people.
    fileprivate var place: String { readOnly ? "\(path):ro" : path }
}

extension [NetworkAttachment] {
    fileprivate var text: String? {
        isEmpty
            ? nil
            : map { attachment in attachment.network + (attachment.address.map { ":ip=\($0)" } ?? "") }
                .joined(separator: ",")
    }
}
