internal import CoveySystem
internal import Glibc

/// The pipes of a command, by which the processes that share its output are found. Source: proc(5), pipe(7).
struct OutputPipes {
    private struct Inode: Hashable {
        let device: dev_t
        let number: ino_t

        /// Nil for anything but a pipe.
        init?(_ path: String) {
            var status = stat()
            // A link's text comes first: stat(2) of a file on a dead share would block the agent.
            var target = [CChar](repeating: 0, count: 1)
            guard readlink(path, &target, 1) == 1, target[0] != 47, stat(path, &status) == 0,
                status.st_mode & S_IFMT == S_IFIFO
            else { return nil }
            (device, number) = (status.st_dev, status.st_ino)
        }
    }

    private let outputs: Set<Inode>
    private let input: Inode?
    /// A process that holds the outputs on the command's behalf.
    let namespaceInit: Int32?

    /// - Parameters:
    ///   - outputs: The agent's ends of standard output and standard error.
    ///   - input: The agent's end of standard input.
    init(outputs: [Int32], input: Int32?, namespaceInit: Int32?) {
        self.outputs = Set(outputs.compactMap { Inode("/proc/self/fd/\($0)") })
        self.input = input.flatMap { Inode("/proc/self/fd/\($0)") }
        self.namespaceInit = namespaceInit
    }

    /// The processes whose standard output or standard error is one of the outputs.
    func writers() -> [Int32] {
        guard !outputs.isEmpty else { return [] }
        let own = getpid()
        return ((try? listFolder("/proc")) ?? []).compactMap { Int32($0) }.filter { pid in
            pid != own && pid != namespaceInit
                && [1, 2].contains { Inode("/proc/\(pid)/fd/\($0)").map(outputs.contains) == true }
        }
    }

    /// The bytes that filters have not read; nil if none of `writers` is a filter.
    ///
    /// A filter's standard input is a pipe that nobody writes to any more, so it is about to finish.
    func unreadByFilters(among writers: [Int32]) -> Int? {
        var unread: [Inode: Int] = [:]
        for pid in writers {
            let path = "/proc/\(pid)/fd/0"
            guard let pipe = Inode(path), pipe != input else { continue }
            let reader = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC)
            guard reader >= 0 else { continue }
            defer { close(reader) }
            var state = pollfd(fd: reader, events: Int16(POLLIN), revents: 0)
            if poll(&state, 1, 0) == 1, state.revents & Int16(POLLHUP) != 0 { unread[pipe] = Self.unread(reader) }
        }
        return unread.isEmpty ? nil : unread.values.reduce(0, +)
    }

    /// The bytes that wait in a pipe or a terminal.
    static func unread(_ descriptor: Int32) -> Int {
        var count: Int32 = 0
        return ioctl(descriptor, UInt(FIONREAD), &count) == 0 ? Int(count) : 0
    }

    /// Takes over a pipe and discards what comes until its end, so that a background process gets no SIGPIPE.
    static func discard(_ descriptor: Int32, on loop: EventLoop) {
        do throws(SystemError) {
            try loop.add(descriptor, .readable) { [unowned loop] _ in
                do throws(SystemError) {
                    guard try readSome(descriptor, limit: 65536)?.isEmpty == true else { return }
                } catch { agentLog("\(error)") }
                loop.remove(descriptor)
                close(descriptor)
            }
        } catch {
            agentLog("\(error)")
            close(descriptor)
        }
    }
}
