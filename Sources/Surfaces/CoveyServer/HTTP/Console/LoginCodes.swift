internal import Crypto
internal import FoundationEssentials
internal import Synchronization

/// The codes of login URLs that have not been used yet. They are kept in memory, on the node that made them.
final class LoginCodes: Sendable {
    private struct Entry {
        let hash: SHA256Digest
        let caller: String
        let session: SessionCookie
        let until: Duration
    }

    static let lifetime = Duration.seconds(300)
    /// A caller's further codes replace its oldest.
    private static let perCaller = 16

    private let entries = Mutex<[Entry]>([])

    /// `now` is the time since some fixed instant.
    func issue(_ session: SessionCookie, for caller: String, at now: Duration) -> String {
        let code = SymmetricKey(size: .bits192).withUnsafeBytes { SessionCookie.encode(Data($0)) }
        entries.withLock { entries in
            entries.removeAll { $0.until <= now }
            let own = entries.indices.filter { entries[$0].caller == caller }
            if own.count >= Self.perCaller { entries.remove(at: own[0]) }
            entries.append(
                Entry(
                    hash: SHA256.hash(data: Array(code.utf8)), caller: caller, session: session,
                    until: now + Self.lifetime))
        }
        return code
    }

    func redeem(_ code: String, at now: Duration) -> SessionCookie? {
        let hash = SHA256.hash(data: Array(code.utf8))
        return entries.withLock { entries in
            entries.removeAll { $0.until <= now }
            return entries.firstIndex { $0.hash == hash }.map { entries.remove(at: $0).session }
        }
    }
}
