internal import ArgumentParser
internal import CoveyModel

/// `covey run`.
struct RunCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "run", abstract: "Run a command in a new microVM.",
        discussion: """
            The VM stops when the command exits, and covey exits with the same code. As in Docker, the words after the \
            image replace its command and are passed to its entrypoint. A command after -- replaces the entrypoint \
            too, unless it starts with a dash. Without a command, the image's own command or init runs. \
            Covey's options go before the image.

            With --pool there is no image: a pre-warmed VM resumes, and the command runs beside its processes. Of the VM \
            options, only --name, --label, --env, --env-file, --ttl and --egress apply. With --rm the VM is deleted when the \
            command exits.

            With -d and --count several VMs are created at once; if one fails, the others stay.

            Example: covey run --rm debian cat /etc/os-release
            Example: covey run -d --count 3 --name worker debian -- sleep 600
            """)

    private static let mostMachines = 1000

    @OptionGroup var machine: MachineOptions
    @OptionGroup(title: "Process options") var process: CommandOptions
    @OptionGroup(title: "Global options") var global: GlobalOptions

    @Option(help: "Take a pre-warmed VM from this pool.")
    var pool: String?

    @Option(help: "Number of VMs to create; requires -d. With --name web they are named web-1, web-2 and so on.")
    var count: Int?

    @Flag(help: "Delete the VM when it stops.")
    var rm = false

    @Flag(name: .shortAndLong, help: "Forward standard input.")
    var interactive = false

    @Flag(name: .shortAndLong, help: "Allocate a terminal.")
    var tty = false

    @Option(name: .customLong("detach-keys"), help: "Key sequence that detaches from a terminal session.")
    var detachKeys = DetachKeys.usual

    @Flag(name: .shortAndLong, help: "Run in the background and print the VM's name.")
    var detach = false

    @Flag(name: .customLong("dry-run"), help: "Validate the request and print the VM without creating it.")
    var dryRun = false

    @Argument(help: "The image, such as debian or busybox. Omit it with --pool.")
    var image: String?

    @Argument(parsing: .postTerminator, help: "The command and its arguments; -- is optional.")
    var command: [String] = []

    func exitCode(of error: CoveyError) -> Int32 { error.relayExitCode }

    func validate() throws {
        if image == nil && pool == nil { throw ValidationError("Missing expected argument '<image>'") }
        if image != nil && pool != nil {
            throw ValidationError("--pool cannot be used with an image: the pool's snapshot determines it")
        }
        guard let count else { return }
        guard (1...Self.mostMachines).contains(count) else {
            throw ValidationError("--count must be 1 to \(Self.mostMachines)")
        }
        guard detach else {
            throw ValidationError("--count requires -d")
        }
        let isFixed = machine.networks.network.compactMap(\.attachment).contains {
            $0.address != nil || $0.address6 != nil || $0.mac != nil
        }
        let isShareable = machine.networks.publish.isEmpty && !isFixed && machine.storage.volume.allSatisfy(\.readOnly)
        guard count == 1 || isShareable else {
            throw ValidationError(
                "several VMs cannot share a published port, a fixed address or a writable volume: omit it, "
                    + "then add it to one VM with covey vm set")
        }
    }

    func perform() async throws -> Int32 { try await resolved().perform() }

    /// The options as values. Reads the files of `--env-file` and `--ssh-key`.
    func resolved() throws -> MachineRun {
        MachineRun(
            request: try machine.request(image: image ?? "", program: nil, removeWhenStopped: rm), process: process,
            global: global, command: command, pool: pool, count: count, files: machine.storage.file,
            userData: machine.storage.userData, wait: machine.wait, timeout: machine.timeout?.duration,
            interactive: interactive, tty: tty, detach: detach, detachKeys: detachKeys, dryRun: dryRun)
    }
}
