internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import Logging
internal import Synchronization

/// Makes what another node has made again, for machines of this one: from where it came, and only the same.
///
/// The record stays the other node's. What is here goes with the record, or with the next start's sweep.
package final class ArtifactCopies: Sendable {
    private enum Copy { case working, failed(CoveyError) }
    typealias Make = @Sendable () async throws -> Void

    /// The transfers from other nodes, by the id of the image or kernel.
    let progress = ProgressBoard()
    private let copies = Mutex<[String: Copy]>([:])
    private let (letters, post) = AsyncStream<(String, Make)>.makeStream()

    /// None is made.
    init() {}

    /// Whether something is being made here: what is half there is needed.
    var isWorking: Bool {
        copies.withLock { copies in
            copies.values.contains {
                if case .working = $0 { true } else { false }
            }
        }
    }

    /// Asks for a copy that is not here. Returns false while it is on its way; once it is there nobody asks.
    ///
    /// Errors: why the one before failed; the next question begins anew.
    func want(_ id: String, _ make: @escaping Make) throws {
        let failed = copies.withLock { copies -> CoveyError? in
            switch copies[id] {
            case .working: return nil
            case .failed(let error):
                copies[id] = nil
                return error
            case nil:
                copies[id] = .working
                post.yield((id, make))
                return nil
            }
        }
        if let failed { throw failed }
    }

    /// Works until the task is cancelled; `changed` is called whenever one is over.
    func run(_ logger: Logger, _ changed: @escaping @Sendable () -> Void) async {
        await withDiscardingTaskGroup { group in
            for await (id, make) in letters {
                group.addTask {
                    let error = await self.attempt(make)
                    if let error {
                        logger.error(
                            "cannot copy another node's image or kernel",
                            metadata: ["id": "\(id)", "error": "\(error)"])
                    }
                    self.copies.withLock { $0[id] = error.map { .failed($0) } }
                    self.progress.clear(id)
                    changed()
                }
            }
        }
    }

    private func attempt(_ make: Make) async -> CoveyError? {
        do { try await make() } catch { return CoveyError.wrapping(error) }
        return nil
    }
}
