internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import Glibc

/// `covey cp`.
struct CopyCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "cp", abstract: "Copy files and directories to, from and between VMs.",
        discussion: """
            Source and destination are a local path, VM:PATH, or - for a tar archive on standard input or output. A \
            directory is copied into the destination if that exists, and as the destination otherwise; append /. to \
            copy only its contents. Each file is written atomically. A stopped VM stays stopped, and its command does \
            not run.

            Example: covey cp ./site web:/srv
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(name: .shortAndLong, help: "Preserve owners, setuid bits, exact timestamps and all attributes.")
    var archive = false

    @Flag(name: [.customShort("L"), .long], help: "Follow the source if it is a symbolic link.")
    var followLink = false

    @Option(name: .shortAndLong, help: "User that reads and writes in the VM: NAME, UID, NAME:GROUP or UID:GID.")
    var user: String?

    @Argument(help: "Source: a path, VM:PATH or -.")
    var source: CopyPlace

    @Argument(help: "Destination: a path, VM:PATH or -.")
    var destination: CopyPlace

    func validate() throws {
        switch (source, destination) {
        case (.host, .host), (.stream, .stream), (.host, .stream), (.stream, .host):
            throw ValidationError("the source or the destination must be VM:PATH")
        case (.machine, _), (_, .machine): break
        }
        if case .machine = destination, archive && user != nil {
            throw ValidationError("--archive preserves owners and cannot be used with --user")
        }
    }

    func perform() async throws -> Int32 {
        let progress = CopyProgress(quiet: global.quiet)
        return try await global.connect { client in
            let copying = Copying(
                client: client, progress: progress, isExact: archive, followsLink: followLink, user: user)
            do {
                switch (source, destination) {
                case (.host(let path), .machine(let vm, let target)): try await copying.send(path, to: vm, target)
                case (.machine(let vm, let path), .host(let target)): try await copying.fetch(vm, path, to: target)
                case (.machine(let from, let path), .machine(let to, let target)):
                    try await copying.carry(from, path, to: to, target)
                case (.stream, .machine(let vm, let path)): try await copying.sendArchive(to: vm, path)
                case (.machine(let vm, let path), .stream): try await copying.fetchArchive(vm, path)
                case (.host, .host), (.stream, .stream), (.host, .stream), (.stream, .host): break
                }
            } catch {
                progress.end(succeeded: false)
                throw error
            }
            progress.end(succeeded: true)
            if archive, progress.isPartial {
                throw CoveyError(
                    .failure, "the copy lacks what the notes name",
                    remedy: "to accept that, omit --archive; to keep devices and attributes, copy to - for an archive")
            }
            return 0
        }
    }
}
