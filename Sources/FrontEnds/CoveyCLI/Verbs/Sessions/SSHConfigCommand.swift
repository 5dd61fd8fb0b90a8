internal import ArgumentParser
internal import CoveyModel
internal import CoveySystem

/// `covey ssh-config`.
struct SSHConfigCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "ssh-config", abstract: "Configure ssh, scp, rsync, git and editors to reach VMs as NAME.vm.",
        discussion: """
            Prints an SSH client configuration. --install writes it to a separate file and adds one Include line at \
            the top of ~/.ssh/config; --uninstall removes both. The daemon address and tenant are recorded if set by \
            option or by COVEY_HOST and COVEY_TENANT.

            Example: covey ssh-config --install && ssh web.vm
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(help: "Write the configuration and its Include line.")
    var install = false

    @Flag(help: "Remove the configuration and its Include line.")
    var uninstall = false

    @Option(help: "SSH configuration file to edit (default: ~/.ssh/config).")
    var file: String?

    func validate() throws {
        if install && uninstall { throw ValidationError("--install cannot be used with --uninstall") }
    }

    func perform() async throws -> Int32 {
        let folder = try SSHFolder.ofUser()
        let settings = try global.sshSettings(folder)
        guard install || uninstall else {
            Standard.output(settings.configuration)
            return 0
        }
        let changed = try await BlockingPool("covey-ssh").run { _ in
            let target = try file ?? "\(SSHFolder.home())/.ssh/config"
            let installation = SSHInstallation(file: target, folder: folder)
            return try install ? installation.install(settings) : installation.uninstall()
        }
        Standard.error(changed ? "" : "nothing to change\n")
        return 0
    }
}
