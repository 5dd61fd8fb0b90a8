internal import CoveyModel
internal import CoveyStore
internal import CoveySystem
internal import Logging
internal import Synchronization

/// Looks at the records of one kind, one after another: when they change, when somebody asks, and at the time that the
/// last look has said.
final class RecordTurns<Subject: Sendable>: Sendable {
    private let host: MachineHost
    private let (letters, post) = AsyncStream<Identifier<Subject>>.makeStream()
    /// The number of the last look at each record that is to be looked at again: an alarm of an earlier one is void.
    private let alarms = Mutex<(next: Int, of: [Identifier<Subject>: Int])>((0, [:]))

    init(_ host: MachineHost) { self.host = host }

    /// Has a record looked at.
    func ask(_ id: Identifier<Subject>) { post.yield(id) }

    /// Works until the task is cancelled.
    ///
    /// - Parameter look: Does what a record asks for; also called for one that is gone. Returns after which time it is
    ///   looked at again; nil is when it changes.
    func run(
        _ changes: ChangeStream<Subject>, id: @escaping @Sendable (Subject) -> Identifier<Subject>,
        look: @escaping @Sendable (Identifier<Subject>) async throws -> Duration?
    ) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask { try await self.watch(changes, id) }
            for await subject in letters {
                let later = try await self.turn(subject, look)
                let number = alarms.withLock { alarms in
                    alarms.next += 1
                    alarms.of[subject] = later == nil ? nil : alarms.next
                    return alarms.next
                }
                guard let later else { continue }
                group.addTask {
                    do { try await self.host.clock.sleep(later) } catch { return }
                    if self.alarms.withLock({ $0.of[subject] == number }) { self.post.yield(subject) }
                }
            }
        }
    }

    private func watch(_ changes: ChangeStream<Subject>, _ id: (Subject) -> Identifier<Subject>) async throws {
        try await host.follow(changes) { change in
            switch change {
            case .listed(let listing): for subject in listing.items { post.yield(id(subject)) }
            case .updated(let subject): post.yield(id(subject))
            case .removed(let id): post.yield(id)
            case .setAside(_, let record):
                host.logger.error("record set aside", metadata: ["key": "\(record.key)"])
            }
        }
    }

    private func turn(
        _ id: Identifier<Subject>, _ look: (Identifier<Subject>) async throws -> Duration?
    ) async throws(FaultInjected) -> Duration? {
        do {
            return try await host.overOutages { try await look(id) }
        } catch let fault as FaultInjected {
            // The agent dies here: nothing more is looked at.
            post.finish()
            throw fault
        } catch is CancellationError {
            return nil
        } catch {
            host.logger.error("record not looked after", metadata: ["id": "\(id)", "error": "\(error)"])
            return .seconds(5)
        }
    }
}
