internal import CoveyValues
internal import Glibc

/// What a program of the host says, run to its end on the calling thread, which may block.
package struct ProgramOutput: Hashable, Sendable {
    /// Standard output and standard error, as they came.
    package var text: String
    /// Whether it ended with 0.
    package var isSuccess: Bool

    /// Runs a program with the caller's rights, in a session of its own, with nothing to read.
    ///
    /// - Parameters:
    ///   - arguments: The program, absolute, and its arguments.
    ///   - limit: When it is killed.
    ///   - largest: The most bytes that are kept of what it prints.
    /// - Throws: What starting it answers; `ETIMEDOUT` where it did not end in time.
    package init(
        of arguments: [String], within limit: Duration = .seconds(10), largest: Int = 1 << 20
    ) throws(SystemError) {
        let name = arguments.first ?? ""
        var pipe = try makePipe()
        let reading = pipe.takeFirst()
        let process = try Self.start(arguments, writing: pipe.takeSecond())
        let end = ContinuousClock.now + limit
        var bytes: [UInt8] = []
        var source = reading.raw
        while true {
            // Its end counts too: a child of its own may keep the pipe open. A negative number is passed over.
            var waits = [
                pollfd(fd: source, events: Int16(POLLIN), revents: 0),
                pollfd(fd: process.raw, events: Int16(POLLIN), revents: 0),
            ]
            let left = Int32(clamping: max(0, ContinuousClock.now.duration(to: end).wholeMilliseconds))
            guard try check("poll", name, { poll(&waits, 2, left) }) > 0 else {
                try process.kill()
                throw SystemError("waiting for", name, errno: ETIMEDOUT)
            }
            if waits[0].revents != 0 {
                let part = try readSome(reading.raw) ?? []
                bytes += part.prefix(max(0, largest - bytes.count))
                if part.isEmpty { source = -1 }
            } else if waits[1].revents != 0 {
                break
            }
        }
        text = String(decoding: bytes, as: UTF8.self)
        isSuccess = try process.reap() == .exited(0)
    }

    /// Our end of what it writes is closed with this call, so that its own end shows.
    private static func start(
        _ arguments: [String], writing output: consuming FileDescriptor
    ) throws(SystemError) -> ProcessDescriptor {
        let plan = SpawnPlan(
            arguments: arguments, environment: ["PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C"],
            descriptors: [1: output.raw, 2: output.raw], rights: .inherited)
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
