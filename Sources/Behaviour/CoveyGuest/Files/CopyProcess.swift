internal import CoveyArchive
internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// Prepares the process that packs or unpacks an archive, and runs it.
enum CopyProcess {
    /// The arguments are those of a ``CopyProgram/Task``. Under a keeper, `within MEMBER` precedes them.
    static func main(_ given: [String]) -> Int32 {
        var arguments = given[...]
        if arguments.count > 2, arguments.first == KeeperCommand.within {
            do { try enter(member: given[1]) } catch {
                try? writeAll(STDERR_FILENO, CopyReport().failure(.wrapping(error)))
                return 1
            }
            arguments = arguments.dropFirst(2)
        }
        switch CopyProgram.Task(arguments) {
        case .unpack(_, let options) where options.isPlainArchive: attempt(CompressedInput.install)
        case .pack("/.", let options) where options.staysOnFileSystem && geteuid() == 0:
            attempt(StagedMount.enterBareRoot)
            if let trust = InstalledTrust(.current) { return CopyProgram.run(arguments, revise: trust.revision) }
        default: break
        }
        return CopyProgram.run(arguments)
    }

    private static func enter(member: String) throws {
        // The files' pages would otherwise fill the VM's room, which the host does not provide.
        try MemberGroup.keeper.set("memory.high", "32M")
        try MemberStart.enter("mnt", of: member)
    }
}
