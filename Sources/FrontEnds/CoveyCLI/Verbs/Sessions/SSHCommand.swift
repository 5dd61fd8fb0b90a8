internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// `covey ssh`.
struct SSHCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "ssh", abstract: "Log in to a VM with SSH.",
        discussion: """
            Runs the host's ssh client over the guest channel, so the VM needs no network, SSH server or open port. \
            The VM's host key is verified without a prompt. As with ssh, the command's arguments are joined with \
            spaces and run by the VM's shell. Exits with the command's exit code, or 255 if ssh fails.

            Example: covey ssh web -- uname -a
            """)

    @OptionGroup var global: GlobalOptions

    @Option(name: [.short, .long], help: "User to log in as (default: USER from USER@VM, else root).")
    var user: String?

    @Flag(name: .customShort("t"), help: "Allocate a terminal.")
    var tty = false

    @Flag(name: .customShort("A"), help: "Forward your SSH agent.")
    var agent = false

    @Flag(name: .customShort("N"), help: "Only forward ports; do not run a command.")
    var nothing = false

    @Option(name: .customShort("L"), help: "Forward a local port: [BIND:]PORT:HOST:HOSTPORT.")
    var localForwards: [String] = []

    @Option(name: .customShort("R"), help: "Forward a port from the VM: [BIND:]PORT:HOST:HOSTPORT.")
    var remoteForwards: [String] = []

    @Option(name: .customShort("D"), help: "Run a SOCKS proxy through the VM: [BIND:]PORT.")
    var dynamicForwards: [String] = []

    @Argument(help: "The VM: [USER@]NAME, or NAME.vm, NAME.TENANT.vm.")
    var vm: String

    @Argument(parsing: .postTerminator, help: "The command (default: a login shell).")
    var command: [String] = []

    func exitCode(of error: CoveyError) -> Int32 { error.relayExitCode }

    func perform() async throws -> Int32 {
        let parts = vm.split(separator: "@", maxSplits: 1, omittingEmptySubsequences: false).map { String($0) }
        let login = parts.count == 2 ? parts[0] : user ?? "root"
        var named = try SSHHost(parts.last ?? vm)
        // ssh turns a host name into lower case.
        if named.machine.contains(where: \.isUppercase) {
            named.machine = try await global.of(named).connect { [named] in
                try await "\($0.machines.get(named.machine).metadata.id)"
            }
        }
        let host = named
        let call = try await BlockingPool("covey-ssh").run { _ in try self.words(login: login, host) }
        let program = try SSHCommand.program()
        try await global.of(host).connect { client in
            let machine = try await client.machines.get(host.machine)
            guard machine.spec.wanted == .running || machine.isDormant else {
                throw CoveyError(
                    .conflict, "vm \(machine.metadata.name) is \(machine.status.phase.rawValue)",
                    remedy: machine.notRunningRemedy)
            }
        }
        return try SSHCommand.become(program, call)
    }

    /// What ssh is called with.
    func words(login: String, _ host: SSHHost) throws -> [String] {
        let folder = try SSHFolder.ofUser()
        _ = try folder.publicKey()
        let settings = try global.sshSettings(folder)
        var words = ["ssh"] + settings.arguments + ["-l", login]
        if tty { words.append("-t") }
        if agent { words.append("-A") }
        if nothing { words.append("-N") }
        for (flag, values) in [("-L", localForwards), ("-R", remoteForwards), ("-D", dynamicForwards)] {
            words += values.flatMap { [flag, $0] }
        }
        let name = ([host.machine] + (host.tenant.map { [$0] } ?? []) + ["vm"]).joined(separator: ".")
        return words + ["--", name] + command
    }

    private static func program() throws(CoveyError) -> String {
        let path = ProcessEnvironment["PATH"] ?? "/usr/local/bin:/usr/bin:/bin"
        for folder in path.split(separator: ":") where access("\(folder)/ssh", X_OK) == 0 { return "\(folder)/ssh" }
        throw CoveyError(
            .unavailable, "ssh is not installed on this host", remedy: "run: apt-get install openssh-client",
            retryable: false)
    }

    /// Becomes ssh. Returns only by an error.
    private static func become(_ program: String, _ words: [String]) throws -> Int32 {
        // What the runtime ignores, ssh's commands would ignore too.
        _ = signal(SIGPIPE, SIG_DFL)
        var arguments: [UnsafeMutablePointer<CChar>?] = words.map { strdup($0) } + [nil]
        defer { for argument in arguments { free(argument) } }
        arguments.withUnsafeMutableBufferPointer { buffer in
            if let base = buffer.baseAddress { _ = execv(program, base) }
        }
        throw SystemError("execve", program)
    }
}

extension GlobalOptions {
    /// What ssh is told, with the daemon and tenant that were named by options or environment.
    func sshSettings(_ folder: SSHFolder) throws -> SSHSettings {
        _ = try endpoint
        var path = [CChar](repeating: 0, count: Int(PATH_MAX) + 1)
        let length = readlink("/proc/self/exe", &path, Int(PATH_MAX))
        guard length > 0 else { throw SystemError("readlink", "/proc/self/exe") }
        let program = String(decoding: path[..<length].map { UInt8(bitPattern: $0) }, as: UTF8.self)
        return SSHSettings(
            program: program, host: host ?? ProcessEnvironment["COVEY_HOST"],
            tenant: tenant ?? ProcessEnvironment["COVEY_TENANT"], key: folder.key)
    }

    /// With the tenant that a machine's name has.
    func of(_ host: SSHHost) -> GlobalOptions { with(tenant: host.tenant ?? tenant) }
}
