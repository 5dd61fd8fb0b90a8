internal import CoveyModel
internal import CoveyVMM

/// The numbers under which a VMM finds its files; a function of the plan, so that its configuration is one too.
struct DescriptorNumbers: Hashable, Sendable {
    /// The listening API socket.
    static let control: Int32 = 10
    /// The kernel.
    static let kernel: Int32 = 11
    /// The initramfs.
    static let initramfs: Int32 = 12
    /// The folder that the VMM's user may make sockets in.
    static let folder: Int32 = 13
    /// The disks, in the plan's order.
    var disks: [Int32]

    init(_ plan: LaunchPlan) { disks = plan.disks.indices.map { 20 + Int32($0) } }

    /// How a process opens a descriptor of its own once more, by its own rights.
    static func path(_ number: Int32) -> String { "/dev/fd/\(number)" }
}

/// Files in a run's folder that only this driver has.
extension LaunchPlan {
    /// A folder of the VMM's user, which the VMM reaches by a descriptor alone.
    var ownFolder: String { Self.ownFolder(in: runFolder) }
    /// The socket of the guest's vsock device.
    var vsock: String { "\(ownFolder)/guest" }

    /// The folder of the VMM's user in a run's folder.
    static func ownFolder(in runFolder: String) -> String { "\(runFolder)/v" }
}

extension VMConfiguration {
    /// A guest's own address, the first that is free. It is behind a socket of its own, so all have the same.
    private static let guestCID: Int64 = 3

    /// What a plan comes to. Its interfaces are added afterwards, since a tap goes along with the request.
    init(_ plan: LaunchPlan) {
        let numbers = DescriptorNumbers(plan)
        let folder = DescriptorNumbers.path(DescriptorNumbers.folder)
        cpus = CPUs(bootCPUs: plan.cpus, mostCPUs: plan.cpus, nested: plan.nestedVirtualization)
        memory = Memory(size: plan.memory.bytes, shared: true)
        payload = Payload(
            kernel: DescriptorNumbers.path(DescriptorNumbers.kernel),
            initramfs: DescriptorNumbers.path(DescriptorNumbers.initramfs),
            cmdline: (["quiet", "panic=-1", "console=ttyS0"] + plan.kernelArguments).joined(separator: " "))
        disks = zip(plan.disks, numbers.disks).enumerated().map { index, pair in
            Disk(
                pair.0, id: pair.0.slot.map { Self.place($0) } ?? Self.disk(index),
                path: DescriptorNumbers.path(pair.1), limit: plan.diskLimit)
        }
        rng = Entropy(src: "/dev/urandom")
        balloon = plan.givesMemoryBack ? Balloon(size: 0, deflatesOnOOM: true, reportsFreePages: true) : nil
        fs =
            plan.shares.isEmpty
            ? nil
            : plan.shares.enumerated().map { index, share in
                Folder(
                    id: "share\(index)", tag: share.tag, socket: "\(folder)/share\(index)", queues: 1, queueSize: 1024)
            }
        // Standard output is the console's log; two devices cannot have it.
        serial = Console(mode: .standard)
        console = Console(mode: .off)
        vsock = Vsock(id: "guest", cid: Self.guestCID, socket: "\(folder)/guest")
    }

    /// The name of one of the plan's disks.
    static func disk(_ index: Int) -> String { "disk\(index)" }

    /// The name of the disk in a place for plugging.
    static func place(_ slot: Int) -> String { "place\(slot)" }
}

extension VMConfiguration.Disk {
    /// A disk that the VMM opens by a path.
    init(_ disk: DiskPlan, id: String, path: String, limit: TrafficLimit?) {
        let stands = disk.backing != nil || !disk.between.isEmpty
        self.init(
            id: id, path: path, readOnly: disk.readOnly, kind: disk.format == .raw ? .raw : .qcow2,
            backingFiles: stands, serial: disk.serial, limit: disk.takesLimit ? limit.flatMap { RateLimiter($0) } : nil)
    }
}

extension RateLimiter {
    /// A limit as buckets; nil where it bounds nothing. A bucket holds what may pass at once.
    init?(_ limit: TrafficLimit) {
        let bytes = limit.bytesPerSecond.flatMap { Bucket(perSecond: $0, atOnce: limit.burstBytes) }
        let ops = limit.operationsPerSecond.flatMap { Bucket(perSecond: $0, atOnce: nil) }
        guard bytes != nil || ops != nil else { return nil }
        self.init(bandwidth: bytes, ops: ops)
    }
}

extension RateLimiter.Bucket {
    /// More than any disk does, and little enough to be counted in milliseconds.
    private static let most: Int64 = 1_000_000_000_000_000

    /// A bucket of a rate; nil for none. Without a burst, a tenth of a second's worth passes at once.
    fileprivate init?(perSecond wanted: Int64, atOnce: Int64?) {
        guard wanted > 0 else { return nil }
        let rate = min(wanted, Self.most)
        // One that is filled in less than a millisecond cannot be told.
        let size = max(min(atOnce ?? rate / 10, Self.most), (rate + 999) / 1000)
        self.init(size: size, refillTime: max(1, size * 1000 / rate))
    }
}
