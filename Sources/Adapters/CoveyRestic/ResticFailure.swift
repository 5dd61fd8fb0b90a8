internal import CoveyModel
internal import CoveySystem
internal import FoundationEssentials

/// A run of restic that failed. Its text may contain secrets until ``error(for:)`` has removed them.
struct ResticFailure: Error {
    enum Kind {
        case wrongPassword, refused, unreachable, full, locked, notCreated, noRepository, damaged, other
        /// These come from ``ResticWarnings``.
        case unlisted, notDeleted
    }

    /// Before 0.17, restic exits with 1 for every failure, so only its text tells them apart. The first match counts.
    private static let phrases: [(Kind, [String])] = [
        (.wrongPassword, ["wrong password"]),
        (.locked, ["repository is already locked"]),
        (.full, ["no space left", "quota exceeded", "storage backend has reached"]),
        (
            .refused,
            [
                "access denied", "access key id", "signature we calculated", "permission denied",
                "host key verification failed", "x509:",
            ]
        ),
        (
            .unreachable,
            [
                "connection refused", "connection reset", "connection closed", "connection lost", "no such host",
                "timed out", "i/o timeout", "is unreachable", "no route to host", "broken pipe", "dial tcp",
                "unable to start the sftp session",
            ]
        ),
        (.notCreated, ["create repository at", "create key in repository"]),
        (.noRepository, ["is there a repository at", "repository does not exist", "bucket does not exist"]),
        (
            .damaged,
            [
                "ciphertext verification failed", "invalid data returned", "does not match", "not found in",
                "does not exist", "no such file", "unexpected eof", "too short", "damaged",
            ]
        ),
    ]

    let kind: Kind
    /// Whether restic could not take its lock, for any reason.
    let isAboutLock: Bool
    private let lines: [String]

    init(_ ending: ProcessDescriptor.Ending?, errors: [UInt8]) {
        var lines = Self.lines(of: errors)
        if case .signalled(let number) = ending { lines.append("restic was killed by signal \(number)") }
        kind = Self.kind(of: lines.joined(separator: "\n"))
        isAboutLock = kind == .locked || lines.contains { $0.contains("unable to create lock") }
        self.lines = lines
    }

    init(stalledFor limit: Duration, errors: [UInt8]) {
        let reason = ResticRetries(errors: errors).last ?? Self.lines(of: errors).last
        kind = .unreachable
        isAboutLock = false
        lines = ["no data was transferred for \(limit.text)" + (reason.map { ": \($0)" } ?? "")]
    }

    init(_ kind: Kind, line: String) {
        self.kind = kind
        isAboutLock = false
        lines = [line]
    }

    /// A request that restic keeps repeating.
    init(retry line: String, isAboutLock: Bool) {
        kind = Self.kind(of: line)
        self.isAboutLock = isAboutLock
        lines = [line]
    }

    static func kind(of text: String) -> Kind {
        let text = text.lowercased()
        return phrases.first { $0.1.contains { text.contains($0) } }?.0 ?? .other
    }

    func error(for access: BackupAccess) -> CoveyError {
        let name = access.store.metadata.name
        let store = "backup store \(name)"
        var error =
            switch kind {
            case .wrongPassword:
                CoveyError(
                    .denied, "the password of \(store) is wrong",
                    remedy: "use the one that its repository was created with")
            case .refused:
                CoveyError(
                    .denied, "access to \(store) was refused",
                    remedy: "check its credentials, and the server's certificate or host key")
            case .unreachable:
                CoveyError(
                    .unavailable, "\(store) cannot be reached",
                    remedy: "check its server and the node's network, and try again")
            case .full:
                CoveyError(
                    .exhausted, "no space is left in \(store), or on the node's disk",
                    remedy: "free space, and try again")
            case .locked:
                CoveyError(
                    .conflict, "\(store) is locked by another backup or deletion",
                    remedy: "try again later; the lock of a dead host expires after 30 minutes", retryable: true)
            case .notCreated:
                CoveyError(.failure, "the repository of \(store) cannot be created", remedy: "check the location")
            case .noRepository:
                CoveyError(
                    .notFound, "\(store) has no repository at \(access.store.spec.location)",
                    remedy: "check the location; a directory must be mounted on every node")
            case .damaged:
                CoveyError(
                    .corrupt, "a file in \(store) is damaged or missing",
                    remedy: "use another backup, and examine the store: restic check --read-data")
            case .unlisted:
                CoveyError(
                    .corrupt, "some backups in \(store) may be missing from the list, because a file cannot be read",
                    remedy: "examine the store: restic check")
            case .notDeleted:
                CoveyError(
                    .failure, "a file in \(store) cannot be deleted",
                    remedy: "check that its credentials allow deletion, and try again")
            case .other: CoveyError(.failure, "restic failed on \(store)", remedy: "check its location and its server")
            }
        error.resource = ResourceReference("backup store", name)
        let line = lines.first(where: { $0.hasPrefix("Fatal:") }) ?? lines.first
        guard kind != .wrongPassword, let line else { return error }
        let detail = access.credentials.secrets.reduce(line) { $0.replacing($1, with: "***") }
        error.causes = [String(detail.prefix(400))]
        return error
    }

    static func lines(of bytes: [UInt8]) -> [String] {
        String(decoding: bytes, as: UTF8.self).split(whereSeparator: \.isNewline).map(String.init)
    }
}
