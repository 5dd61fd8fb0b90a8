internal import CoveyModel
internal import CoveyVMM

/// A request of Firecracker's API. Source: Firecracker, src/firecracker/swagger/firecracker.yaml.
struct FirecrackerRequest: Hashable, Sendable {
    /// `GET`, `PUT` or `PATCH`.
    var method: String
    /// `/drives/disk0`.
    var path: String
    /// Nil is a request without a body.
    var body: JSONValue?

    private init(_ method: String, _ path: String, _ body: [String: JSONValue]? = nil) {
        self.method = method
        self.path = path
        self.body = body.map { .object($0) }
    }

    // MARK: At any time

    static let describe = FirecrackerRequest("GET", "/")
    static let version = FirecrackerRequest("GET", "/version")

    // MARK: Before the start

    /// What makes a machine of a plan, in order; ``start`` is not among it.
    static func configuration(_ plan: LaunchPlan, _ places: FirecrackerPlaces, _ version: FirecrackerVersion)
        -> [FirecrackerRequest]
    {
        let cpu: [FirecrackerRequest] = hiding(
            nesting: !plan.nestedVirtualization, fsrm: HostProcessor.current.hidesFSRM)
        let needed: [FirecrackerRequest] =
            [machine(plan), kernel(plan, places)]
            + plan.disks.indices.map { drive(plan, $0, places) }
            + plan.interfaces.enumerated().map { interface($1, $0, version) }
            + [vsock(places), FirecrackerRequest("PUT", "/entropy", [:])]
        return needed + (version.reportsFreePages ? balloon(plan) : []) + cpu
    }

    /// Hides VMX (CPUID 1, ECX bit 5) and SVM (CPUID 0x80000001, ECX bit 2), and FSRM (CPUID 7, EDX bit 4). Saved memory
    /// keeps the result.
    static func hiding(nesting: Bool, fsrm: Bool) -> [FirecrackerRequest] {
        // The flags replace KVM's, in which 1 says that a leaf has subleaves.
        func clearing(_ leaf: String, _ register: String, bit: Int, flags: Int64 = 0) -> JSONValue {
            let bitmap: String =
                "0b" + String(repeating: "x", count: 31 - bit) + "0" + String(repeating: "x", count: bit)
            let modifier: JSONValue = .object(["register": .string(register), "bitmap": .string(bitmap)])
            return .object([
                "leaf": .string(leaf), "subleaf": "0x0", "flags": .integer(flags), "modifiers": .array([modifier]),
            ])
        }
        var leaves: [JSONValue] = []
        if nesting { leaves += [clearing("0x1", "ecx", bit: 5), clearing("0x80000001", "ecx", bit: 2)] }
        if fsrm { leaves.append(clearing("0x7", "edx", bit: 4, flags: 1)) }
        return leaves.isEmpty ? [] : [FirecrackerRequest("PUT", "/cpu-config", ["cpuid_modifiers": .array(leaves)])]
    }

    /// How many devices a machine cannot do without: its disks and interfaces, the channel and the source of entropy.
    static func neededDevices(_ plan: LaunchPlan) -> Int { plan.disks.count + plan.interfaces.count + 2 }

    /// What the guest gives back memory by, where a place is left; it takes none that the guest uses.
    private static func balloon(_ plan: LaunchPlan) -> [FirecrackerRequest] {
        guard plan.givesMemoryBack, neededDevices(plan) < FirecrackerDriver.mostDevices else { return [] }
        return [
            FirecrackerRequest(
                "PUT", "/balloon",
                ["amount_mib": .integer(0), "deflate_on_oom": .bool(true), "free_page_reporting": .bool(true)])
        ]
    }

    private static func machine(_ plan: LaunchPlan) -> FirecrackerRequest {
        FirecrackerRequest(
            "PUT", "/machine-config",
            [
                "vcpu_count": .integer(Int64(plan.cpus)), "mem_size_mib": .integer(plan.memory.bytes >> 20),
                "smt": .bool(false), "track_dirty_pages": .bool(true),
            ])
    }

    private static func kernel(_ plan: LaunchPlan, _ places: FirecrackerPlaces) -> FirecrackerRequest {
        FirecrackerRequest(
            "PUT", "/boot-source",
            [
                "kernel_image_path": .string(FirecrackerPlaces.path(places.kernel)),
                "initrd_path": .string(FirecrackerPlaces.path(places.initramfs)),
                "boot_args": .string(kernelArguments(plan).joined(separator: " ")),
            ])
    }

    /// The plan's arguments come last and can overrule ours. A guest that resets itself by the keyboard controller ends
    /// Firecracker, and nothing else that it does; a virtio disk has no serial of ours: the agent is told both.
    static func kernelArguments(_ plan: LaunchPlan) -> [String] {
        [
            // Without PCI the kernel logs "PCI: Fatal" as an error. The agent raises the level again.
            "quiet", "loglevel=3", "reboot=k", "panic=-1", "console=ttyS0", "pci=off", "i8042.noaux", "i8042.nomux",
            "i8042.dumbkbd", "covey.end=reset", "covey.disks=\(plan.disks.map(\.serial).joined(separator: ","))",
        ] + plan.kernelArguments
    }

    /// A disk's name in the API.
    static func driveID(_ index: Int) -> String { "disk\(index)" }

    private static func drive(_ plan: LaunchPlan, _ index: Int, _ places: FirecrackerPlaces) -> FirecrackerRequest {
        let disk = plan.disks[index]
        var body: [String: JSONValue] = [
            "drive_id": .string(driveID(index)), "is_root_device": .bool(false),
            "is_read_only": .bool(disk.readOnly), "path_on_host": .string(FirecrackerPlaces.path(places.disk(index))),
            // What the guest flushes is flushed to the host's disk.
            "cache_type": "Writeback",
        ]
        if disk.takesLimit, let limit = plan.diskLimit { body["rate_limiter"] = limiter(limit) }
        return FirecrackerRequest("PUT", "/drives/\(driveID(index))", body)
    }

    /// An interface's name in the API.
    static func interfaceID(_ index: Int) -> String { "net\(index)" }

    private static func interface(_ plan: InterfacePlan, _ index: Int, _ version: FirecrackerVersion)
        -> FirecrackerRequest
    {
        var body: [String: JSONValue] = [
            "iface_id": .string(interfaceID(index)), "host_dev_name": .string(plan.brokeredName),
            "guest_mac": .string(plan.mac.description),
        ]
        // A template's MTU would be the most that its VMs could have.
        if version.advertisesMTU, plan != .unplugged { body["mtu"] = .integer(Int64(plan.mtu)) }
        return FirecrackerRequest("PUT", "/network-interfaces/\(interfaceID(index))", body)
    }

    private static func vsock(_ places: FirecrackerPlaces) -> FirecrackerRequest {
        FirecrackerRequest(
            "PUT", "/vsock", ["guest_cid": .integer(3), "uds_path": .string(FirecrackerPlaces.guestSocket)])
    }

    static let start = FirecrackerRequest("PUT", "/actions", ["action_type": "InstanceStart"])

    /// What restores a guest, in order. Opening a drive again tells the guest its new size.
    static func restoration(
        _ plan: LaunchPlan, _ state: SavedState, _ places: FirecrackerPlaces, _ version: FirecrackerVersion
    ) -> [FirecrackerRequest] {
        var requests = [load(plan, base: places.base(of: state), version)]
        for (index, disk) in plan.disks.enumerated() where state.replacesDisks {
            requests.append(reread(index, places.disk(index)))
            if disk.takesLimit, let bound = plan.diskLimit { requests.append(limit(index, bound)) }
        }
        return requests
    }

    /// Goes on from what was saved, with the CPUs stopped and the interfaces on this run's taps. Drives and channel are
    /// where they were: their paths are the same in every run.
    private static func load(_ plan: LaunchPlan, base: Int32, _ version: FirecrackerVersion) -> FirecrackerRequest {
        let taps = plan.interfaces.enumerated().map { index, interface in
            JSONValue.object([
                "iface_id": .string(interfaceID(index)), "host_dev_name": .string(interface.brokeredName),
            ])
        }
        var body: [String: JSONValue] = [
            "snapshot_path": .string(FirecrackerPlaces.stateFile), "resume_vm": .bool(false),
            version.dirtyLogField: .bool(true),
            "mem_backend": .object([
                "backend_type": "File", "backend_path": .string(FirecrackerPlaces.path(base)),
            ]),
        ]
        if !taps.isEmpty { body["network_overrides"] = .array(taps) }
        return FirecrackerRequest("PUT", "/snapshot/load", body)
    }

    // MARK: After the start

    static let pause = FirecrackerRequest("PATCH", "/vm", ["state": "Paused"])
    static let resume = FirecrackerRequest("PATCH", "/vm", ["state": "Resumed"])
    static let button = FirecrackerRequest("PUT", "/actions", ["action_type": "SendCtrlAltDel"])
    static let flushMetrics = FirecrackerRequest("PUT", "/actions", ["action_type": "FlushMetrics"])

    static func save(to memory: String, isDiff: Bool) -> FirecrackerRequest {
        FirecrackerRequest(
            "PUT", "/snapshot/create",
            [
                "snapshot_type": isDiff ? "Diff" : "Full", "snapshot_path": .string(FirecrackerPlaces.stateFile),
                "mem_file_path": .string(memory),
            ])
    }

    /// Has a drive's size read again: its file is opened once more.
    static func reread(_ index: Int, _ number: Int32) -> FirecrackerRequest {
        FirecrackerRequest(
            "PATCH", "/drives/\(driveID(index))",
            ["drive_id": .string(driveID(index)), "path_on_host": .string(FirecrackerPlaces.path(number))])
    }

    /// Bounds a drive; nil takes the bound away.
    static func limit(_ index: Int, _ limit: TrafficLimit?) -> FirecrackerRequest {
        FirecrackerRequest(
            "PATCH", "/drives/\(driveID(index))",
            ["drive_id": .string(driveID(index)), "rate_limiter": limiter(limit ?? TrafficLimit())])
    }

    /// Both buckets: one of size 0 is no bound. What may pass at once is what a bucket holds, and it fills at the limit's
    /// rate. Source: Firecracker, docs/api_requests/patch-block.md.
    private static func limiter(_ limit: TrafficLimit) -> JSONValue {
        .object([
            "bandwidth": bucket(limit.bytesPerSecond, burst: limit.burstBytes),
            "ops": bucket(limit.operationsPerSecond, burst: nil),
        ])
    }

    private static func bucket(_ rate: Int64?, burst: Int64?) -> JSONValue {
        guard let rate, rate > 0 else { return .object(["size": .integer(0), "refill_time": .integer(0)]) }
        let size = max(1, burst ?? rate / 10)
        let (thousandfold, overflow) = size.multipliedReportingOverflow(by: 1000)
        let milliseconds = overflow ? size / rate * 1000 : thousandfold / rate
        return .object(["size": .integer(size), "refill_time": .integer(max(1, milliseconds))])
    }
}
