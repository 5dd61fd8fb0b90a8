internal import CoveyModel
internal import CoveySystem
package import CoveyVMM
internal import Glibc

/// Serves folders by Debian's virtiofsd, in a user namespace with the rights of the user who shared the folder.
package struct Virtiofsd: FolderServer {
    /// Where the packages `virtiofsd` and Debian 12's `qemu-system-common` install the binary.
    package static let programs = ["/usr/libexec/virtiofsd", "/usr/lib/qemu/virtiofsd"]
    /// How to install it.
    package static let installHint = "apt-get install virtiofsd (on Debian 12: qemu-system-common)"
    /// How long the supervisor may take to start it.
    private static let patience = Duration.seconds(20)
    /// The number of the listening socket.
    private static let socket: Int32 = 3

    private let supervisor: any ProcessSupervisor
    private let programs: [String]
    let users: SubordinateFiles
    let pool = BlockingPool("covey-shares")

    /// Makes a server.
    ///
    /// - Parameters:
    ///   - programs: Where the program may be; the first one that can be run is taken.
    ///   - users: The files that give users further ids.
    package init(
        supervisor: any ProcessSupervisor, programs: [String] = Virtiofsd.programs,
        users: SubordinateFiles = SubordinateFiles()
    ) {
        self.supervisor = supervisor
        self.programs = programs
        self.users = users
    }

    /// The program; nil where there is none.
    package static func find(_ programs: [String] = Virtiofsd.programs) -> String? {
        programs.first { access($0, X_OK) == 0 }
    }

    package func serve(_ plan: SharePlan) async throws {
        guard let program = Virtiofsd.find(programs) else {
            throw CoveyError(
                .unsupported, "virtiofsd is not installed, so no directory can be shared",
                remedy: Virtiofsd.installHint)
        }
        let folder = plan.folder
        guard folder.uid != .max, folder.gid != .max else {
            throw CoveyError(.internalError, "no owner is recorded for shared directory \(folder.hostPath)")
        }
        let flavor = try await pool.run { @Sendable () throws in
            VirtiofsdFlavor(versionOutput: try ProgramOutput(of: [program, "--version"]).text)
        }
        let (listener, served) = try await pool.run { [users] in
            let served = try users.served(folder)
            return (SharedDescriptor(try Virtiofsd.listen(plan.socket)), served)
        }
        let request = Virtiofsd.request(plan, program: program, flavor, served, listener)
        _ = try await withWorkDeadline(Virtiofsd.patience, "starting virtiofsd") { [supervisor] in
            try await supervisor.spawn(request)
        }
    }

    /// A listening socket that blocks: virtiofsd waits in `accept` for its only connection.
    private static func listen(_ path: String) throws(SystemError) -> FileDescriptor {
        let listener = try listenUnix(path, backlog: 1)
        let flags = try check("fcntl", path) { fcntl(listener.raw, F_GETFL) }
        try check("fcntl", path) { fcntl(listener.raw, F_SETFL, flags & ~O_NONBLOCK) }
        return listener
    }

    /// How the process is started. What it keeps of each file that the guest knows takes memory and a descriptor: these stay
    /// at the supervisor's own bound. Guest memory that it is the first to write to counts as its own.
    static func request(
        _ plan: SharePlan, program: String, _ flavor: VirtiofsdFlavor, _ served: ServedFolder,
        _ listener: SharedDescriptor
    ) -> SpawnRequest {
        var request = SpawnRequest(
            name: plan.processName,
            arguments: [program, "--fd=\(socket)"] + flavor.options + (plan.folder.bind ? flavor.uncached : []),
            user: plan.folder.uid,
            groups: plan.folder.groups,
            descriptors: [PassedDescriptor(listener, as: socket)], errorLog: plan.errorLog,
            limits: ResourceLimits(memory: ByteCount(plan.memory.bytes + ByteCount.mebibytes(512).bytes), tasks: 64))
        request.serving = served
        return request
    }
}
