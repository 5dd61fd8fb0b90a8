internal import CoveyAPI
internal import CoveyModel
internal import CoveyRepositories
internal import CoveySystem
internal import GRPCCore
internal import Synchronization

/// Records one call: its start and its result if it changes or uses something, and a denial in any case.
final class AuditedCall: Sendable {
    /// The call that is being answered.
    @TaskLocal static var current: AuditedCall?

    private let log: AuditLog
    private let entry: Mutex<AuditEntry>
    private let isRecorded = Atomic(false)
    private let isComplete = Atomic(false)

    init(_ log: AuditLog, method: MethodDescriptor, source: String) {
        self.log = log
        let name = "\(method.service.service)/\(method.method)"
        entry = Mutex(
            AuditEntry(time: log.now(), subject: "unknown", source: source, method: name, result: AuditEntry.started))
    }

    /// The record of another method that this call performs for its caller.
    func step(_ method: MethodDescriptor) -> AuditedCall {
        AuditedCall(log, method: method, source: entry.withLock { $0.source })
    }

    func identify(_ caller: Caller) {
        entry.withLock { entry in
            entry.subject = Self.bounded("\(caller)") ?? ""
            entry.creator = caller.token.flatMap { $0.isConsoleSession ? Self.bounded($0.status.createdBy) : nil }
            entry.callerTenant = caller.rights?.ownTenant(outside: nil)?.description
        }
    }

    /// Notes what the first message is about.
    func describe(_ message: some Sendable, by caller: Caller, _ rule: MethodRule) {
        let scope = message as? any CallScope
        var tenant = scope?.scopeTenant.map { Self.bounded($0) ?? "\(caller.home)" }
        if scope?.scopeTenant == "", rule.scope == .tenantOrAll,
            rule.permissions.allSatisfy({ caller.may($0, in: nil) })
        {
            tenant = nil
        }
        if let message = message as? any TenantChange { tenant = Self.bounded(message.name) }
        let own = caller.rights?.ownTenant(outside: tenant.flatMap { try? Tenant($0) })
        entry.withLock { entry in
            entry.callerTenant = own?.description
            (entry.tenant, entry.requestID) = (tenant, Self.bounded(scope?.scopeRequestID))
            entry.resource = Self.bounded(
                (message as? Covey_V1_PullImageRequest)?.reference ?? (message as? any NamedMessage)?.name)
        }
    }

    /// Replaces the request's text with the name and id that the service has found for it.
    func note(_ found: ResolvedName, _ rule: MethodRule) {
        guard rule.permissions.contains(where: { $0.kind.rawValue == found.kind }) else { return }
        entry.withLock { entry in
            guard entry.resourceID == nil, entry.resource == found.reference else { return }
            (entry.resource, entry.resourceID) = (Self.bounded(found.name), found.id)
        }
    }

    /// Notes the resource that the call has created or changed, unless the request named another, such as its source.
    func note(result name: String, id: String) {
        entry.withLock { entry in
            guard !id.isEmpty, [nil, name, id, APITokenText.prefix + id].contains(entry.resource) else { return }
            (entry.resource, entry.resourceID) = (Self.bounded(name), id)
        }
    }

    /// Somebody may give a whole token in place of a name, so only its id is kept.
    private static func bounded(_ text: String?) -> String? {
        guard let text, !text.isEmpty else { return nil }
        let isToken = [APITokenText.prefix, "covey1."].contains { text.hasPrefix($0) }
        return String(
            decoding: (isToken ? text.split(separator: ".").prefix(2).joined(separator: ".") : text).utf8.prefix(256),
            as: UTF8.self)
    }

    /// Must precede every effect of the call.
    func begin() async {
        let start = await log.record(entry.withLock { $0 })
        entry.withLock { $0.start = start }
        isRecorded.store(true, ordering: .releasing)
    }

    /// Records that the call gives a secret to a VM.
    func noteUse(ofSecret name: String) async {
        var use = entry.withLock { $0 }
        use.method = "Secrets/Use"
        use.resource = Self.bounded(name)
        use.resourceID = nil
        use.start = nil
        use.result = AuditEntry.succeeded
        await log.record(use)
    }

    /// Notes the last response. A client that leaves after it has cancelled nothing.
    func noteComplete() { isComplete.store(true, ordering: .releasing) }

    func end(_ error: (any Error)?) async {
        var entry = entry.withLock { $0 }
        var code = error.map { ($0 as? RPCError).map { CoveyError($0).code } ?? CoveyError.wrapping($0).code }
        if code == .cancelled, isComplete.load(ordering: .acquiring) { code = nil }
        (entry.time, entry.result) = (log.now(), code?.rawValue ?? AuditEntry.succeeded)
        if entry.isDenial || isRecorded.load(ordering: .acquiring) { await log.record(entry) }
    }
}
