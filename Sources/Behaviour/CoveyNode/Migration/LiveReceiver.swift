internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Glibc
internal import Synchronization

/// The target's side of one live migration.
///
/// It leaves the files and the VMM as an earlier daemon would have, so the VM's worker only has to adopt them.
final class LiveReceiver: Sendable {
    private let incoming: IncomingRun
    private let takeover: Takeovers.Takeover
    private let header: CopyHeader
    private let link: LiveLink
    private let prepared = Mutex<Takeovers.Prepared?>(nil)
    private var vm: MachineContext { incoming.vm }

    init(_ incoming: IncomingRun, _ takeover: Takeovers.Takeover, _ header: CopyHeader, over link: LiveLink) {
        self.incoming = incoming
        self.takeover = takeover
        self.header = header
        self.link = link
    }

    func receive() async throws {
        let manifest = try await stage()
        try await vm.pool.run { [copy = incoming.copy] in try copy.commit(manifest) }
        guard case .disks(let serials) = try await link.receive() else { throw LiveLink.unexpected }
        let (vmm, kernelChange) = try await incoming.launch(takeover)
        do { try await load(vmm, serials, kernelChange) } catch {
            await vmm.detach()
            throw error
        }
        // The worker needs the control socket, which takes one client.
        await vmm.detach()
        try await link.send(.running)
        try await replaceJournals()
    }

    private func load(_ vmm: any MigratingVMM, _ serials: [String], _ kernelChange: HostKernelChange?) async throws {
        let (transfer, takeovers) = (try await vmm.beginReceiving(serials), incoming.takeovers)
        defer { for channel in transfer.channels { channel.shutdown() } }
        let describe = incoming.describe(vmm.handle, of: takeover.machine, after: kernelChange)
        try vm.faults.reach("live.launched")
        try await link.send(.ready)
        try await alongside { [link] in
            try await link.expect(.sent, relayingTo: transfer.channels)
            try await transfer.complete { _ in }
        } _: { [self] in
            try await alongside { [self] in
                // This also notices a migration that can no longer complete.
                while true {
                    do {
                        let fresh = try await takeovers.prepare(takeover, change: describe)
                        prepared.withLock { $0 = fresh }
                    } catch let error as CoveyError where error.isOutage {}
                    try await vm.clock.sleep(.seconds(1))
                }
            } _: { [link] in
                try await link.forwardDisks(transfer.channels)
            }
        }
        try vm.faults.reach("live.loaded")
        // In a task of its own: the source may go away now.
        try await Task {
            try await takeovers.complete(takeover, prepared: prepared.withLock { $0 }, change: describe)
            try vm.faults.reach("live.rebound")
            try await vmm.resume()
        }.value
    }

    private func stage() async throws -> StoredCopy.Manifest {
        let copy = incoming.copy
        try await vm.node.gate.discard(.copy(copy, DataNote()), because: .temporary)
        try await vm.pool.run { try makeFolder(copy.staging) }
        return try await incoming.copies.stage(header, in: copy.staging) { try await link.receiveCopy() }
    }

    /// The programs' output has grown since the first copy. The console's log is in use here, and stays.
    private func replaceJournals() async throws {
        _ = try await stage()
        try await vm.pool.run { [copy = incoming.copy, logs = vm.layout.logs(vm.id)] in
            let received = "\(copy.staging)/\(CopyName.files)logs"
            for name in fileExists(received) ? try listFolder(received) : [] where name.hasPrefix("exec-") {
                try removeTree("\(logs)/\(name)")
                try check("rename", name) { rename("\(received)/\(name)", "\(logs)/\(name)") }
            }
        }
    }
}
