internal import CoveyModel
internal import CoveyStorage
internal import CoveySystem
internal import CoveyVMM
internal import Logging
internal import Synchronization

/// The source's side of a live migration. It never resumes the VM: only the store knows whether the target has it.
final class LiveSender: Sendable {
    private let source: CopySource
    private let machine: VirtualMachine
    private let record: RunRecord
    private let vmm: any MigratingVMM
    private let stoppedAt = Mutex<ContinuousClock.Instant?>(nil)
    private var vm: MachineContext { source.vm }

    init(_ source: CopySource, _ machine: VirtualMachine, _ record: RunRecord, from vmm: any MigratingVMM) {
        self.source = source
        self.machine = machine
        self.record = record
        self.vmm = vmm
    }

    func send(_ request: MigrationRequest) async throws {
        defer { source.progress.clear("\(vm.id)") }
        let work = Task { try await connect(request) }
        // The rebinding ends the worker, which cancels the caller before the logs are sent.
        try await withTaskCancellationHandler {
            try await work.value
        } onCancel: {
            if stoppedAt.withLock({ $0 == nil }) { work.cancel() }
        }
    }

    private func connect(_ request: MigrationRequest) async throws {
        let sizes = try await vmm.writableDisks()
        let transfer = try await vmm.beginSending(sizes.keys.sorted())
        defer { for channel in transfer.channels { channel.shutdown() } }
        try await source.peers.migrate(try await source.header(of: machine, id: request.id), to: request.target) {
            link in
            try await link.keptAlive(self.vm.clock) { try await self.converse(link, transfer, sizes) }
        }
    }

    private func converse(_ link: LiveLink, _ transfer: LiveTransfer, _ sizes: [String: Int64]) async throws {
        let (channels, window) = (transfer.channels, MemoryWindow())
        try await alongside {
            try await link.expect(.ready, relayingTo: channels)
        } _: { [self] in
            try await source.sendOutline(of: machine, record, mirrored: sizes) { try await link.send(.copy($0)) }
            try await link.send(.disks(sizes.keys.sorted()))
        }
        try await alongside {
            try await link.expect(.running, relayingTo: channels, window: window)
        } _: { [self] in
            try await alongside { [self] in
                async let memory: Void = link.forward(channels, 0, window: window)
                try await transfer.complete { self.note($0) }
                // What the VMM has written can still be read.
                channels[0].shutdown()
                try await memory
                try vm.faults.reach("live.sent")
                try await link.send(.sent)
            } _: {
                try await link.forwardDisks(channels)
            }
        }
        let downtime = stoppedAt.withLock { $0 }?.duration(to: .now) ?? .zero
        vm.logger.info("migrated live", metadata: ["downtime-ms": "\(downtime.wholeMilliseconds)"])
        try await source.sendLogs { try await link.send(.copy($0)) }
        // The target ends the call once it has stored them.
        try await withDeadline(.seconds(60), "sending the VM's logs") { while try await link.next() != nil {} }
    }

    private func note(_ progress: LiveTransfer.Progress) {
        func report(_ name: String, _ done: Int64, _ total: Int64) {
            source.progress.report(
                "\(vm.id)", OperationStage(name: name, state: .running, done: done, total: total, unit: "bytes"))
        }
        switch progress {
        case .disks(let done, let total): report("disks", done, total)
        case .memory(let done, let total): report("memory", done, total)
        case .stopped(let instant): stoppedAt.withLock { $0 = instant }
        }
    }
}
