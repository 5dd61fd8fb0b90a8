internal import CoveyAPI
internal import CoveyModel
internal import CoveySystem
internal import GRPCCore
internal import Synchronization

/// Records one call: its start and its result if it changes or uses something, and a denial in any case.
final class AuditedCall: Sendable {
    private let log: AuditLog
    private let entry: Mutex<AuditEntry>
    private let isRecorded = Atomic(false)

    init(_ log: AuditLog, method: MethodDescriptor, source: String) {
        self.log = log
        let name = "\(method.service.service)/\(method.method)"
        entry = Mutex(
            AuditEntry(time: log.now(), subject: "unknown", source: source, method: name, result: AuditEntry.started))
    }

    func identify(_ caller: Caller) { entry.withLock { $0.subject = "\(caller)" } }

    /// Notes what the first message is about.
    func describe(_ message: some Sendable) {
        func bounded(_ text: String?) -> String? {
            text.flatMap { $0.isEmpty ? nil : String(decoding: $0.utf8.prefix(256), as: UTF8.self) }
        }
        let scope = message as? any CallScope
        entry.withLock { entry in
            entry.tenant = scope?.scopeTenant.map { bounded($0) ?? "\(Tenant.standard)" }
            entry.requestID = bounded(scope?.scopeRequestID)
            entry.resource = bounded((message as? any NamedMessage)?.name)
        }
    }

    /// Must precede every effect of the call.
    func begin() async {
        let start = await log.record(entry.withLock { $0 })
        entry.withLock { $0.start = start }
        isRecorded.store(true, ordering: .releasing)
    }

    func end(_ error: (any Error)?) async {
        var entry = entry.withLock { $0 }
        let code = error.map { ($0 as? RPCError).map { CoveyError($0).code } ?? CoveyError.wrapping($0).code }
        (entry.time, entry.result) = (log.now(), code?.rawValue ?? AuditEntry.succeeded)
        if entry.isDenial || isRecorded.load(ordering: .acquiring) { await log.record(entry) }
    }
}
