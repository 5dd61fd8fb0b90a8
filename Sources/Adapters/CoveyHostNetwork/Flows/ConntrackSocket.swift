internal import CCovey
internal import CoveySystem
internal import Glibc

/// The connection tracking of the calling thread's network namespace. Each read blocks for at most 5 s.
struct ConntrackSocket: ~Copyable {
    /// `NETLINK_NETFILTER`.
    private static let family: Int32 = 12
    private static let subject = "connection tracking"

    private let descriptor: FileDescriptor

    /// Opens it. Errors: `EPROTONOSUPPORT` if the kernel has no netlink interface to netfilter.
    init() throws(SystemError) {
        descriptor = FileDescriptor(owning: try check("socket", Self.subject) { covey_open_netlink(Self.family) })
    }

    /// Passes each flow to `visit` as it is read, because a busy host has too many to hold.
    func forEach(_ visit: (Flow) -> Void) throws(SystemError) {
        try exchange(Flow.listing) { answer in
            if let flow = Flow(answer) { visit(flow) }
        }
    }

    /// Deletes a flow if it still exists and is still stale. Its handshake may have completed since it was listed.
    func delete(_ flow: Flow, if isStale: (Flow) -> Bool) throws(SystemError) {
        do throws(SystemError) {
            var current: Flow?
            try exchange(flow.lookup) { current = Flow($0) }
            if let current, isStale(current) { try exchange(current.deletion) { _ in } }
        } catch {
            guard error.isErrno(ENOENT) else { throw error }
        }
    }

    private func exchange(_ message: NetlinkMessage, _ read: (NetlinkAnswer) -> Void) throws(SystemError) {
        let request = message.encoded(sequence: 0)
        try check("netlink send", Self.subject) { send(descriptor.raw, request, request.count, 0) }
        while let bytes = try readSome(descriptor.raw) {
            for answer in NetlinkAnswer.list(bytes) {
                switch answer.errorNumber {
                case nil: read(answer)
                case 0: return
                case let number?: throw SystemError("netlink", Self.subject, errno: number)
                }
            }
        }
        throw SystemError("netlink", Self.subject, errno: ETIMEDOUT)
    }
}
