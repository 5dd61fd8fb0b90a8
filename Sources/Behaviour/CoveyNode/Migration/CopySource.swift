internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Glibc
internal import Synchronization

/// Sends one VM's files to another node.
struct CopySource: Sendable {
    /// What describes the root disk's format or a run on this host, and does not travel.
    private static let localFiles = [
        "root", "handle.json", "run.json", "copy-guest.json", "tools.ext4", "outgoing", "move",
    ]

    let vm: MachineContext
    let peers: any MachinePeers
    let images: any ImageLibrary
    let disks: any MachineDiskStore
    let volumes: any VolumeLibrary
    let progress: ProgressBoard
    let replicas: ReplicaTransfers

    /// Prepares the target of a migration, which must not be left with both the VM and its replica.
    func prepare(for request: MigrationRequest, restoring run: [UInt8]?) async throws {
        try await prepare(request.target, restoring: run)
        try await replicas.fetch(vm.id, beforeMovingTo: request.target)
    }

    /// Waits until a node has the VM's image and kernel. Errors: why it cannot run the VM or restore its memory.
    func prepare(_ node: NodeID, restoring run: [UInt8]?) async throws {
        try await withDeadline(.seconds(3600), "copying the image and kernel") {
            while try await !peers.prepare(node, for: vm.id, restoring: run) {
                try await vm.clock.sleep(.milliseconds(250))
            }
        }
    }

    /// Sends all that a VM without a run has. Nothing else may use its disks meanwhile.
    func sendAll(of machine: VirtualMachine, for request: MigrationRequest) async throws {
        defer { progress.clear("\(vm.id)") }
        if machine.replica != nil { try await requireRootDisk(of: machine) }
        try await sendFiles(of: machine, as: request.id, to: request.target) { name in
            !Self.localFiles.contains { name.hasPrefix($0) }
        } report: { done, total in
            progress.report(
                "\(vm.id)", OperationStage(name: "transfer", state: .running, done: done, total: total, unit: "bytes"))
        }
    }

    /// Sends what a replica has of a VM without a run, or only what differs from its replica. Returns the amount of data.
    func sendDisks(of machine: VirtualMachine, as id: String, to node: NodeID) async throws -> ByteCount {
        try await requireRootDisk(of: machine)
        let key = name(of: vm.layout.hostKey(vm.id))
        let replica = machine.comparableReplica(on: node, volumes: machine.spec.volumeIDs)
        let base = replica?.inherited == false ? replica?.copy : nil
        return try await sendFiles(of: machine, as: id, to: node, since: base) {
            CopyName.files + $0 == key
        } report: { _, _ in
        }
    }

    /// The replica of a VM that has lost its root disk is the last copy, and must not be replaced.
    private func requireRootDisk(of machine: VirtualMachine) async throws {
        let folder = vm.layout.folder(vm.id)
        let names = try await vm.pool.run { fileExists(folder) ? try listFolder(folder) : [] }
        if machine.needsExistingDisk, !names.contains(where: { $0.hasPrefix("root") }) {
            throw CoveyError.dataMissing(.vm, machine.metadata.name)
        }
    }

    /// Sends the root disk, the volumes, and some other files of the VM's directory.
    @discardableResult
    private func sendFiles(
        of machine: VirtualMachine, as id: String, to node: NodeID, since base: String? = nil,
        including isIncluded: (String) -> Bool,
        report: @escaping @Sendable (_ done: Int64, _ total: Int64) -> Void
    ) async throws -> ByteCount {
        let folder = vm.layout.folder(vm.id)
        let names = try await vm.pool.run { fileExists(folder) ? try listFiles(in: folder) : [] }
        return try await withScratch { scratch in
            var files = names.filter(isIncluded)
                .map { (name: CopyName.files + $0, path: "\(folder)/\($0)") }
            var digest = ""
            if names.contains(where: { $0.hasPrefix("root") }) {
                let (image, path) = (try await image(of: machine), vm.layout.disk(vm.id))
                let disk = try await disks.create(at: path, over: image, size: nil)
                let isRaw = disk.format == .raw && !disk.isDevice
                do {
                    if !isRaw {
                        try await images.flatten(disk, over: image, to: "\(scratch)/root", vm: machine.metadata.name)
                    }
                } catch {
                    try await Task { try await disks.release(at: path) }.value
                    throw error
                }
                try await disks.release(at: path)
                files.append((CopyName.root, isRaw ? disk.path : "\(scratch)/root"))
                digest = image.digest
            }
            for id in machine.spec.volumeIDs { files.append((CopyName.volume(id), try await volumes.volume(id).path)) }
            let total = try await vm.pool.run { [files] in try files.reduce(0) { try $0 + FileFacts($1.path).allocated }
            }
            if let base {
                let changes = CopyHeader(machine: vm.id, id: id, base: base, imageDigest: digest)
                let disks = files.filter { !$0.name.hasPrefix(CopyName.files) }
                if let sent = try await CopyDelta(peers: peers, pool: vm.pool).send(disks, changes, to: node) {
                    return sent
                }
            }
            let header = CopyHeader(machine: vm.id, id: id, base: nil, imageDigest: digest)
            try await peers.send(header, to: node) { [files] sink in
                var done: Int64 = 0
                for file in files {
                    try await send(file.path, as: file.name, to: sink) { count in
                        done += count
                        report(min(done, total), total)
                    }
                }
            }
            return ByteCount(total)
        }
    }

    /// Sends what the target of a live migration launches its VMM with. The disks that are mirrored are left empty.
    func sendOutline(
        of machine: VirtualMachine, _ record: RunRecord, mirrored sizes: [String: Int64], to sink: CopySink
    ) async throws {
        var disks = [(name: CopyName.root, serial: DiskPlan.rootSerial, path: "")]
        let scratch = vm.layout.scratch(vm.id)
        if try await vm.pool.run({ fileExists(scratch) }) {
            disks.append((name(of: scratch), GuestMount.scratchSerial, scratch))
        }
        for id in machine.spec.volumeIDs {
            disks.append((CopyName.volume(id), id.serial, try await volumes.volume(id).path))
        }
        for disk in disks {
            if let size = sizes[disk.serial] {
                try await sink(.file(name: disk.name, size: size))
            } else {
                try await send(disk.path, as: disk.name, to: sink) { _ in }
            }
        }
        try await send(record.tools, as: name(of: vm.layout.tools(vm.id)), to: sink) { _ in }
        try await send(vm.layout.hostKey(vm.id), as: name(of: vm.layout.hostKey(vm.id)), to: sink) { _ in }
        try await send(try record.encoded(), as: name(of: vm.layout.runRecord(vm.id)), to: sink)
        try await sendLogs(to: sink)
    }

    /// Sends the logs, which may grow and rotate meanwhile, and ends the copy.
    func sendLogs(to sink: CopySink) async throws {
        let logs = vm.layout.logs(vm.id)
        for file in try await vm.pool.run({ try listFiles(in: logs) }) {
            do {
                let bytes = try await vm.pool.run { try readFile("\(logs)/\(file)", limit: 1 << 30) }
                try await send(bytes, as: name(of: "\(logs)/\(file)"), to: sink)
            } catch let error as SystemError where error.isErrno(ENOENT) { continue }
        }
        try await sink(.end)
    }

    /// The header of a complete copy.
    func header(of machine: VirtualMachine, id: String) async throws -> CopyHeader {
        CopyHeader(machine: vm.id, id: id, base: nil, imageDigest: try await image(of: machine).digest)
    }

    /// Sends a running VM's disks as they were at one instant, or their changes since `base`. Returns the amount of data.
    ///
    /// Without `base` the VMM captures the whole disks, which are compared with a replica that the node has.
    ///
    /// - Parameter captured: Is called when the VMM is no longer needed.
    func replicate(
        _ machine: VirtualMachine, _ attached: [VolumeID], from vmm: any BackupVMM, as id: String, since base: String?,
        to node: NodeID, captured: () -> Void
    ) async throws -> ByteCount {
        let (image, folder) = (try await image(of: machine), vm.layout.folder(vm.id))
        var sources = [image.path]
        for id in attached { sources.append(try await volumes.volume(id).path) }
        return try await withScratch { scratch in
            // A write of the guest fails if the old content of its block cannot be saved first.
            try await vm.pool.run { [sources] in
                let own = try listFolder(folder).filter { $0.hasPrefix("root") }.map { "\(folder)/\($0)" }
                try requireRoom(forCopyOf: base == nil ? sources + own : [], in: scratch, "replicating a VM")
            }
            let captures = try await vmm.capture(
                [DiskPlan.rootSerial] + attached.map(\.serial), in: scratch, isIncremental: base != nil)
            captured()
            let named = zip([CopyName.root] + attached.map(CopyName.volume), captures).map { (name: $0, capture: $1) }
            let key = vm.layout.hostKey(vm.id)
            if base == nil, let replica = machine.comparableReplica(on: node, volumes: attached) {
                let header = CopyHeader(machine: vm.id, id: id, base: replica.copy, imageDigest: image.digest)
                let sent = try await CopyDelta(peers: peers, pool: vm.pool).send(named, header, to: node) { sink in
                    if replica.inherited { try await send(key, as: name(of: key), to: sink) { _ in } }
                }
                if let sent { return sent }
            }
            let total = ByteCounter()
            let header = CopyHeader(machine: vm.id, id: id, base: base, imageDigest: image.digest)
            try await peers.send(header, to: node) { sink in
                for (name, capture) in named {
                    try await sink(.file(name: name, size: capture.size))
                    try await capture.read(on: vm.pool) { offset, count, bytes in
                        if let bytes {
                            total.bytes.add(count, ordering: .relaxed)
                            try await sink(.data(offset: offset, bytes))
                        } else if base != nil {
                            try await sink(.zeros(offset: offset, count: count))
                        }
                    }
                }
                if base == nil { try await send(key, as: name(of: key), to: sink) { _ in } }
            }
            return ByteCount(total.bytes.load(ordering: .relaxed))
        }
    }

    private func send(_ path: String, as name: String, to sink: CopySink, sent: (Int64) -> Void) async throws {
        try await sink(.file(name: name, size: try await vm.pool.run { try FileFacts(path).size }))
        try await SparseFile.read(path, on: vm.pool) { offset, bytes in
            try await sink(.data(offset: offset, bytes))
            sent(Int64(bytes.count))
        }
    }

    private func send(_ bytes: [UInt8], as name: String, to sink: CopySink) async throws {
        try await sink(.file(name: name, size: Int64(bytes.count)))
        for start in stride(from: 0, to: bytes.count, by: Int(SparseFile.chunk)) {
            try await sink(.data(offset: Int64(start), Array(bytes[start...].prefix(Int(SparseFile.chunk)))))
        }
    }

    /// The name in a copy of a file in the VM's directory.
    private func name(of path: String) -> String { CopyName.files + path.dropFirst(vm.layout.folder(vm.id).count + 1) }

    private func image(of machine: VirtualMachine) async throws -> StoredImage {
        guard let id = machine.spec.imageID else { throw CoveyError(.internalError, "the VM has no image id") }
        return try await images.image(id)
    }

    /// Gives `body` an empty directory of its own, and removes those of earlier attempts.
    private func withScratch<T>(_ body: (String) async throws -> T) async throws -> T {
        let parent = "\(vm.layout.folder(vm.id))/outgoing"
        let scratch = "\(parent)/\(UInt64.random(in: .min ... .max))"
        try await vm.pool.run {
            try removeTree(parent)
            try makeFolder(scratch)
        }
        // In a task of its own, since the caller's may have been cancelled.
        func remove() async throws { try await Task { try await vm.pool.run { try removeTree(scratch) } }.value }
        let result: T
        do { result = try await body(scratch) } catch {
            try await remove()
            throw error
        }
        try await remove()
        return result
    }
}

extension VirtualMachine {
    /// Its replica on a node, if that has these volumes and a root disk, or is inherited.
    fileprivate func comparableReplica(on node: NodeID, volumes: [VolumeID]) -> ReplicaStatus? {
        guard let replica, replica.node == node, replica.inherited || replica.afterRun != 0,
            Set(replica.volumes) == Set(volumes)
        else { return nil }
        return replica
    }
}
