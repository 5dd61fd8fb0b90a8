internal import CoveyGuestProtocol
internal import CoveyModel

extension Exec {
    /// Whether it runs without a client, and so stays reachable in a fork.
    var isDetached: Bool {
        request.id != mainExecID && request.overflow == .blockWhileAttached && !request.isCommand && exit == nil
    }

    /// What it is listed as. All execs must fit in one message, so each has 1 KiB for its text.
    var information: GuestExecInfo {
        var info = GuestExecInfo(
            id: request.id, pid: pid, exit: exit, written: written, kept: kept, inputTaken: inputTaken)
        guard exit == nil else { return info }
        var (program, room) = (request.program, 1024)
        func fit(_ text: String) -> String? {
            defer { room -= text.utf8.count + 2 }
            return room > 0 ? String(decoding: text.utf8.prefix(room), as: UTF8.self) : nil
        }
        (program.user, program.workingDirectory) = (program.user.flatMap(fit), program.workingDirectory.flatMap(fit))
        (program.arguments, program.environment) = (program.arguments.compactMap(fit), [:])
        info.program = program
        return info
    }
}
