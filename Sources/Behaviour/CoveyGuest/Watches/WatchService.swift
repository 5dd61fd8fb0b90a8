internal import CCovey
internal import CoveyGuestProtocol
internal import CoveySystem
internal import Glibc
internal import Synchronization

/// Gives the workload's inotify watches on shares the events of changes that were made outside the guest.
///
/// The kernel raises an event only for an operation that it carries out, and that would reach the host's files. So a seccomp
/// filter diverts `inotify_add_watch` here, and a watch on a share is put on its stand-in in a ``WatchMirror`` instead.
/// It has its own thread, because a share can block.
final class WatchService: Sendable {
    /// Where a new process sends the listener of its filter.
    let channel: Int32
    private let shares: [GuestMount]
    /// Only the service's thread uses it.
    private nonisolated(unsafe) let mirror: WatchMirror
    private let changed = Mutex<[String]>([])

    /// Nil without shares, or if it cannot start.
    init?(_ mounts: [GuestMount]) {
        shares = mounts.filter { $0.content == .share }.map(\.resolved)
        guard !shares.isEmpty, let mirror = try? WatchMirror(in: "/run/covey/watched"),
            var pair = try? socketPair(.packets)
        else { return nil }
        self.mirror = mirror
        channel = pair.takeFirst().release()
        let inbox = pair.takeSecond().release()
        startThread(named: "covey-watches") { attempt { () throws(SystemError) in try self.serve(inbox) } }
    }

    /// Takes paths of a share at which something has changed.
    func note(_ paths: [String], of tag: String) {
        var seen: [String] = []
        for share in shares where share.serial == tag {
            seen += paths.compactMap { $0.subpath(below: share.subpath) }.map { share.path + $0 }
        }
        let isFirst = changed.withLock { [seen] waiting in
            defer { waiting += seen }
            return waiting.isEmpty
        }
        if isFirst { _ = send(channel, "c", 1, Int32(MSG_DONTWAIT)) }
    }

    private func serve(_ inbox: Int32) throws(SystemError) {
        // The mirror's watches count against root's limit too.
        try? writeSetting("/proc/sys/user/max_inotify_watches", "1048576")
        var listeners: [Int32] = []
        while true {
            var waits = ([inbox, mirror.events] + listeners).map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
            try check("poll") { poll(&waits, nfds_t(waits.count), -1) }
            // The agent has closed all descriptors, as when it leaves a shared kernel.
            guard waits[0].revents & ~Int16(POLLIN) == 0 else { return }
            if waits[1].revents != 0 { mirror.replayEvents() }
            for wait in waits.dropFirst(2) where wait.revents != 0 {
                if wait.revents & Int16(POLLIN) != 0 {
                    answer(wait.fd)
                } else {
                    listeners.removeAll { $0 == wait.fd }
                    close(wait.fd)
                }
            }
            if waits[0].revents != 0, let listener = receive(from: inbox) { listeners.append(listener) }
            for path in changed.withLock({ exchange(&$0, with: []) }) { mirror.reconcile(path) }
        }
    }

    private func receive(from inbox: Int32) -> Int32? {
        var byte: UInt8 = 0
        var descriptor: Int32 = -1
        var count = 1
        return covey_receive_descriptors(inbox, &byte, 1, &descriptor, &count) > 0 && count == 1 ? descriptor : nil
    }

    /// Whatever goes wrong, the kernel carries the call out as it would without the filter.
    private func answer(_ listener: Int32) {
        var raw = covey_watch_call()
        guard covey_next_watch_call(listener, &raw) == 0 else { return }
        var watch: Int32?
        if let call = WatchCall(raw), shares.contains(where: { call.path.subpath(below: $0.path) != nil }) {
            watch = try? mirror.watch(call.path, by: call.add)
        }
        _ = covey_answer_watch_call(listener, raw.id, watch ?? -1)
    }
}
