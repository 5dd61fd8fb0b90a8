import CoveyModel
import CoveyRepositories
import CoveyStorage
import CoveySystem
import CoveyTesting
import CoveyVMM
import Testing

@testable import CoveyNode

/// Calls the other rig's agent directly.
private struct DirectPeers: MachinePeers {
    let from: NodeID
    let other: Rig

    private var receiver: any MachineReceiver {
        get throws {
            guard let agent = other.current else { throw CoveyError(.unavailable, "the other node is down") }
            return agent.receiver
        }
    }

    func standby(for machine: VirtualMachine) async throws -> (node: NodeID, shortage: CoveyError?) {
        (try await target(for: machine), nil)
    }

    func target(for machine: VirtualMachine) async throws -> NodeID {
        guard try await !other.repositories.nodes.get(other.node).spec.cordoned else {
            throw CoveyError(.exhausted, "the other node is cordoned")
        }
        return other.node
    }

    func prepare(_ node: NodeID, for machine: MachineID, restoring run: [UInt8]?) async throws -> Bool {
        try await receiver.prepare(for: machine, restoring: run)
    }

    func send(_ header: CopyHeader, to node: NodeID, _ produce: @Sendable (CopySink) async throws -> Void) async throws
    {
        let (stream, sink) = AsyncStream<CopyPart>.makeStream()
        try await produce { sink.yield($0) }
        sink.yield(.end)
        sink.finish()
        var parts = stream.makeAsyncIterator()
        do { try await receiver.receive(header, from: from) { await parts.next() } } catch is FaultInjected {
            throw CoveyError(.unavailable, "the other node has died")
        }
    }

    func digests(of header: CopyHeader, on node: NodeID, to sink: @escaping DigestSink) async throws {
        try await receiver.digests(of: header, to: sink)
    }

    func migrate<T: Sendable>(
        _ header: CopyHeader, to node: NodeID, _ body: @escaping @Sendable (LiveLink) async throws -> T
    ) async throws -> T {
        let (there, back) = (Wire(), Wire())
        let target = Task { [receiver = try receiver] in
            do {
                try await receiver.takeOver(header, from: from, over: LiveLink(send: back.send, next: there.next))
                back.end()
            } catch { back.end(error is FaultInjected ? CoveyError(.unavailable, "the other node has died") : error) }
        }
        let result: Result<T, any Error>
        do { result = .success(try await body(LiveLink(send: there.send, next: back.next))) } catch {
            result = .failure(error)
        }
        there.end()
        await target.value
        return try result.get()
    }
}

/// One direction of a connection.
private struct Wire: Sendable {
    private let parts = AsyncThrowingStream<LivePart, any Error>.makeStream()

    @Sendable func send(_ part: LivePart) { parts.continuation.yield(part) }
    @Sendable func next() async throws -> LivePart? { try await parts.stream.first { _ in true } }
    func end(_ error: (any Error)? = nil) { parts.continuation.finish(throwing: error) }
}

/// Two nodes, and on the first a running VM with a volume.
struct Pair: Sendable {
    let a: Rig
    let b: Rig
    let id: MachineID
    let volume: VolumeID

    /// - Parameter kvmKernels: The host kernels of two nodes with KVM; nil is emulation.
    static func with(
        faults: FaultPoints = FaultPoints(), kvmKernels: (a: String, b: String)? = nil,
        _ change: @escaping @Sendable (inout MachineSpec) -> Void = { _ in },
        _ body: @escaping @Sendable (Pair) async throws -> Void
    ) async throws {
        try await Rig.with { a in
            let b = try Rig(besides: a)
            for (rig, name) in [(a, "a"), (b, "b")] {
                try await a.repositories.nodes.register(.simulated(name, id: rig.node))
            }
            do {
                for (rig, other, kernel) in [(a, b, kvmKernels?.a), (b, a, kvmKernels?.b)] {
                    var settings = NodeSettings()
                    settings.hostKernel = kernel
                    try rig.start(
                        faults: faults, settings: settings, drivers: kernel.map { _ in [SimulatedKVMDriver(rig)] },
                        peers: DirectPeers(from: rig.node, other: other))
                }
                let made = try await a.repositories.volumes.create(
                    .standard, name: "data", spec: VolumeSpec(size: .mebibytes(1)), node: a.node, requestID: "data")
                _ = try await a.wait(made.operation)
                let volume = made.volume.metadata.id
                let (machine, created) = try await a.create("web") {
                    $0.volumes = [VolumeMount(volume: "data", volumeID: volume, path: "/data")]
                    change(&$0)
                }
                _ = try await a.wait(created)
                try writeFileAtomically(a.layout.disk(machine.metadata.id), Array("written".utf8))
                try await body(Pair(a: a, b: b, id: machine.metadata.id, volume: volume))
            } catch {
                await b.kill()
                throw error
            }
            await b.kill()
        }
    }

    /// How the first node reaches the second.
    var peers: any MachinePeers { DirectPeers(from: a.node, other: b) }

    func restartAgents() async throws {
        for rig in [a, b] { await rig.kill() }
        try b.start(peers: DirectPeers(from: b.node, other: a))
        try a.start(peers: DirectPeers(from: a.node, other: b))
    }

    func migrate(to target: Rig, _ mode: MigrationMode = .suspend) async throws -> CoveyModel.Operation {
        let request = MigrationRequest(id, to: target.node, mode: mode)
        return try #require(try await a.want(id, .migrateMachine) { $0.migration = request })
    }

    /// Expects the VM to run once, on a node that has its data.
    func expectIntact(on rig: Rig, boots: Int = 1) async throws {
        try await a.wait(id, "it runs") { $0?.status.phase == .running && $0?.status.node == rig.node }
        #expect(try readText(rig.layout.disk(id)) == "written")
        #expect(try readFile("\(rig.folder)/volumes/\(volume)").starts(with: "ext4".utf8))
        #expect(try await a.repositories.volumes.get(volume).status.node == rig.node)
        #expect(a.host.living(id).count == 1 && a.host.violations() == [])
        #expect(a.host.ledger.count { if case .booted(id, _) = $0 { true } else { false } } == boots)
    }
}
