internal import CoveyModel
internal import HTTPTypes
internal import Synchronization

/// Carries sizes to terminals, since a resize is a request of its own.
final class Terminals: Sendable {
    private let sessions = Mutex<[UInt64: (id: String, sizes: AsyncStream<ExecInput>.Continuation)]>([:])

    func withSizes(of id: String, _ body: (AsyncStream<ExecInput>) async throws -> Void) async rethrows {
        let (key, (stream, sizes)) = (
            UInt64.random(in: .min ... .max), AsyncStream<ExecInput>.makeStream(bufferingPolicy: .bufferingNewest(2))
        )
        sessions.withLock { $0[key] = (id, sizes) }
        defer { sessions.withLock { $0[key] = nil } }
        try await body(stream)
    }

    /// Answers a resize of a container or an exec.
    func resize(_ id: String, _ call: Call) async throws {
        let size = try TerminalSize(columns: call.number("w") ?? 0, rows: call.number("h") ?? 0)
        guard [size.columns, size.rows].allSatisfy((1...9999).contains) else {
            throw CoveyError(.invalid, "h and w must be 1 to 9999")
        }
        for session in sessions.withLock({ $0 }).values where session.id == id { session.sizes.yield(.resize(size)) }
        try await call.done(.ok)
    }
}

/// Finds the keys with which a user leaves a terminal.
struct DetachSequence: Sendable {
    private let keys: [UInt8]
    private var held: [UInt8] = []

    /// Reads a list such as `ctrl-p,ctrl-q`, which is the default.
    init(_ text: String?) throws {
        guard text?.utf8.count ?? 0 <= 128 else {
            throw CoveyError(.invalid, "the detach keys are longer than 128 bytes")
        }
        keys = try (text ?? "ctrl-p,ctrl-q").split(separator: ",", omittingEmptySubsequences: false).map { key in
            guard let last = key.utf8.last, key.trimmingPrefix("ctrl-").utf8.count == 1 else {
                throw CoveyError(
                    .invalid, "invalid detach key \(key)",
                    remedy: "use characters and ctrl-CHARACTER, with commas between")
            }
            return key.utf8.count == 1 ? last : last & 31
        }
    }

    var isComplete: Bool { held == keys }

    /// The input that is for the process.
    mutating func filter(_ bytes: [UInt8]) -> [UInt8] {
        var passed: [UInt8] = []
        for byte in bytes where !isComplete {
            held.append(byte)
            while !keys.starts(with: held) { passed.append(held.removeFirst()) }
        }
        return passed
    }
}
