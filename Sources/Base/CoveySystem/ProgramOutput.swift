internal import CCovey
internal import CoveyValues
internal import Glibc

/// The output of a host command, run on the calling thread. That blocks the thread, and the command inherits its
/// namespaces. Asynchronous code uses swift-subprocess.
package struct ProgramOutput: Hashable, Sendable {
    /// Standard output, and standard error unless that is kept separately.
    package var bytes: [UInt8]
    /// Standard error, if it is kept separately.
    package var errors: String
    /// Whether the exit code was 0.
    package var isSuccess: Bool

    package var text: String { String(decoding: bytes, as: UTF8.self) }

    /// Runs a command with the caller's privileges, in a new session.
    ///
    /// - Parameters:
    ///   - arguments: The absolute path and the arguments.
    ///   - limit: When the command is killed.
    ///   - largest: The most bytes that are kept of each stream.
    /// - Throws: The error of starting it; `ETIMEDOUT` at the deadline.
    package init(
        of arguments: [String], input: [UInt8] = [], separatingErrors: Bool = false,
        within limit: Duration = .seconds(10), largest: Int = 1 << 20
    ) throws(SystemError) {
        let name = arguments.first ?? ""
        let given = FileDescriptor(owning: try check("memfd_create") { covey_memfd_create("covey-input") })
        try writeAll(given.raw, input)
        try check("lseek") { lseek(given.raw, 0, SEEK_SET) }
        var outputPipe = try makePipe()
        var errorPipe = try makePipe()
        let output = outputPipe.takeFirst()
        let outputEnd = outputPipe.takeSecond()
        let error = errorPipe.takeFirst()
        let errorEnd = errorPipe.takeSecond()
        let process = try Self.start(
            arguments, [0: given.raw, 1: outputEnd.raw, 2: separatingErrors ? errorEnd.raw : outputEnd.raw])
        let deadline = ContinuousClock.now + limit
        var streams: [[UInt8]] = [[], []]
        // The command's exit ends the wait, not end of file: a child of the command may keep the pipes open.
        var waits = [output.raw, error.raw, process.raw].map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
        var hadExited = false
        while true {
            let left = Int32(clamping: ContinuousClock.now.duration(to: deadline).wholeMilliseconds)
            guard left > 0, try check("poll", name, { poll(&waits, 3, left) }) > 0 else {
                try process.kill()
                throw SystemError("wait", name, errno: ETIMEDOUT)
            }
            if let index = waits.prefix(2).firstIndex(where: { $0.revents != 0 }) {
                let part = try readSome(waits[index].fd) ?? []
                let room = largest - streams[index].count
                streams[index] += part.prefix(room)
                if part.isEmpty { waits[index].fd = -1 }
            } else if hadExited {
                break
            }
            // poll looks at the pipes before the process, so they are only known to be drained in the next round.
            hadExited = waits[2].revents != 0
        }
        bytes = streams[0]
        errors = String(decoding: streams[1], as: UTF8.self)
        isSuccess = try process.reap() == .exited(0)
    }

    private static func start(
        _ arguments: [String], _ descriptors: [Int32: Int32]
    ) throws(SystemError) -> ProcessDescriptor {
        let plan = SpawnPlan(
            arguments: arguments, environment: ["PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C"],
            descriptors: descriptors, rights: .inherited)
        var tries = 0
        while true {
            do throws(SystemError) { return try plan.start().takeDescriptor() } catch {
                // What was written a moment ago is open in a child that another thread starts, until that execs.
                guard error.isErrno(ETXTBSY), tries < 50 else { throw error }
                tries += 1
                // The caller's thread may block, and nothing tells when the other one has got there.
                usleep(10_000)
            }
        }
    }
}
