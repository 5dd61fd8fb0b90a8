import CoveyModel
import CoveyNode
import CoveyRepositories
import CoveyTesting
import Synchronization
import Testing

/// A store that records the keys that its listings and watches return.
private final class WatchedStore: StoreWrapper {
    let base: any Store
    let received = Mutex<[String]>([])

    init(_ base: any Store) { self.base = base }

    func watch(_ prefix: StoreKey, from revision: Revision?) async throws -> WatchStream {
        let stream = try await base.watch(prefix, from: revision)
        return WatchStream {
            let answer = try await stream.makeAsyncIterator().next()
            if case .changes(let batch)? = answer { self.received.withLock { $0 += batch.events.map(\.key.text) } }
            return answer
        }
    }
    func range(_ prefix: StoreKey, from: StoreKey?, limit: Int?, at revision: Revision?) async throws -> RangePage {
        let page = try await base.range(prefix, from: from, limit: limit, at: revision)
        received.withLock { $0 += page.entries.map(\.key.text) }
        return page
    }
    func transact(_ transaction: Transaction) async throws -> TransactionResult { try await base.transact(transaction) }
}

@Suite(.timeLimit(.minutes(10))) struct WatchScopeTests {
    @Test("a node of a cluster receives no key of other nodes' VMs, volumes and operations", arguments: [10, 100])
    func scope(nodes: Int) async throws {
        try await Rig.with { rig in
            try await rig.repositories.nodes.formCluster(id: "test")
            let store = WatchedStore(rig.store)
            var settings = NodeSettings()
            settings.address = try NodeAddress(text: "192.0.2.1")
            try rig.start(settings: settings, repositories: try await .open(store, ids: Rig.ids, now: Rig.now))
            let own = try await rig.create("own").machine.metadata.id
            try await rig.wait(own, "it runs") { $0?.status.phase == .running }

            func keys() async throws -> Set<String> {
                Set(try await rig.store.range("", from: nil, limit: nil, at: nil).entries.map(\.key.text))
            }
            let before = try await keys()
            for number in 0..<nodes {
                let other = Rig.ids.next(Node.self)
                _ = try await rig.repositories.volumes.create(
                    .standard, name: "v\(number)", spec: VolumeSpec(size: .gibibytes(1)), node: other,
                    requestID: "v\(number)")
                _ = try await rig.repositories.machines.create(
                    .standard, name: "m\(number)", spec: MachineSpec(image: "busybox"), node: other,
                    requestID: "m\(number)")
            }
            let theirs = try await keys().subtracting(before).filter { key in
                ![own.description, rig.node.description].contains { key.contains($0) }
            }
            let (second, created) = try await rig.create("second")
            _ = try await rig.wait(created)
            let deleted = try await rig.want(second.metadata.id, .deleteMachine) { $0.markDeleted(because: .requested) }
            _ = try await rig.wait(try #require(deleted))
            let received = store.received.withLock { $0 }
            #expect(theirs.count > 10 * nodes && received.contains("node/\(rig.node)/vm/\(second.metadata.id)"))
            #expect(received.filter(theirs.contains) == [])
        }
    }
}
