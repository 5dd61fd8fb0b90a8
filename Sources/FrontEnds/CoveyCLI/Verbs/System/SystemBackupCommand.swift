internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// `covey system backup`.
struct SystemBackupCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "backup", abstract: "Write a consistent backup of the daemon's state to a file.",
        discussion: """
            The backup contains the spec and status of VMs, images, kernels, volumes and networks, but no disk \
            contents. It is readable only by its owner.

            Example: covey system backup /var/backups/covey-2026-01-31
            """)

    @OptionGroup var global: GlobalOptions

    @Argument(help: "Output file, or - for standard output.")
    var file: String

    func perform() async throws -> Int32 {
        if file == "-" {
            guard !Standard.isTerminal(STDOUT_FILENO) else {
                throw ValidationError("cannot write a backup to a terminal: specify a file, or redirect the output")
            }
            try await global.connect { client in
                try await client.system.backup { try await Self.write($0, STDOUT_FILENO) }
            }
            return 0
        }
        // Under another name until it is whole.
        let partial = "\(file).partial"
        try removeFile(partial)
        let target = try openFile(partial, [.writeOnly, .create, .exclusive], mode: 0o600)
        let raw = target.raw
        do {
            try await global.connect { client in try await client.system.backup { try await Self.write($0, raw) } }
            try check("fsync", partial) { fsync(raw) }
            try check("rename", file) { rename(partial, file) }
            try syncFolder(parentFolder(file))
        } catch {
            try removeFile(partial)
            throw error
        }
        try global.printed.object(["file": file], name: file)
        return 0
    }

    private static func write(_ bytes: [UInt8], _ descriptor: Int32) async throws {
        try await BlockingPool("covey-file").run { () throws in try writeAll(descriptor, bytes) }
    }
}
