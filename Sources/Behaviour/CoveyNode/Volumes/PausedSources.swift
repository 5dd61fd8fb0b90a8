internal import Synchronization

/// The names of the new volumes whose source has a writer, which a fork keeps paused until they are complete.
final class PausedSources: Sendable {
    private let copies = Mutex<Set<String>>([])

    func set(_ isPaused: Bool, forCopy name: String) {
        copies.withLock { if isPaused { $0.insert(name) } else { $0.remove(name) } }
    }

    func isPaused(forCopy name: String) -> Bool { copies.withLock { $0.contains(name) } }
}
