internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// `covey kernel`.
struct KernelCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "kernel", abstract: "Manage guest kernels.", discussion: "Example: covey kernel ls",
        subcommands: [
            KernelListCommand.self, KernelImportCommand.self, KernelInspectCommand.self, KernelRemoveCommand.self,
            KernelPullCommand.self, KernelCatalogCommand.self, KernelShareCommand.self,
        ])
}

/// `covey kernel ls`.
private struct KernelListCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "ls", abstract: "List kernels.", discussion: "Example: covey kernel ls", aliases: ["list"])

    @OptionGroup var global: GlobalOptions

    func perform(with client: CoveyClient) async throws {
        let columns: [Column<Kernel>] = [
            Column("NAME") { $0.metadata.name },
            Column("RELEASE") { $0.status.release ?? "-" },
            Column("STATE") { $0.status.state.rawValue + ($0.status.shared ? ",shared" : "") },
            Column("DEFAULT") { $0.spec.isDefault ? "yes" : "no" },
            Column("MODULES") { String($0.status.modules) },
            Column("SIZE") { $0.status.allocated?.rounded ?? "-" },
        ]
        try global.printed.list(try await client.kernels.list(), columns) { $0.metadata.name }
    }
}

/// `covey kernel import`.
struct KernelImportCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "import", abstract: "Import a kernel from Debian, a .deb, a bzImage or an ELF file.",
        discussion: """
            The client uploads the files to the daemon. A kernel can come from several packages (Ubuntu ships modules \
            separately), a directory of packages, or an archive with boot/ and lib/modules/. The new kernel becomes \
            the default unless --no-default is given.

            Example: covey kernel import linux-image-unsigned-6.8.0-50-generic.deb linux-modules-6.8.0-50-generic.deb
            """)

    @OptionGroup var global: GlobalOptions

    @Option(help: "Kernel name (default: derived from the source).")
    var name: String?

    @Flag(inversion: .prefixedNo, help: "Make it the default kernel.")
    var `default` = true

    @Option(help: "Directory of the kernel's modules, such as /lib/modules/VERSION.")
    var modules: String?

    @Flag(name: .shortAndLong, help: "Return without waiting for completion.")
    var detach = false

    @Argument(help: "debian, one or more files, or a directory.", completion: .file())
    var sources: [String]

    func perform() async throws -> Int32 {
        let opened = try open()
        return try await global.connect { client in
            let asked = try await client.kernels.importKernel(opened, name: name, isDefault: `default`)
            if !detach { try await client.finishShowing(asked.operation, quiet: global.quiet) }
            let now = detach ? asked.subject : try await client.kernels.get(asked.subject.metadata.id.description)
            try global.printed.mutated(now, name: now.metadata.name)
            return 0
        }
    }

    private func isFolder(_ path: String) -> Bool { (try? FileFacts(path).kind) == .folder }

    private func open() throws -> KernelImport {
        guard let source = sources.first else { throw ValidationError("specify debian or a file") }
        if sources == ["debian"] {
            if modules != nil {
                throw ValidationError("--modules cannot be used with debian, which includes its modules")
            }
            return .debian
        }
        let name = source.split(separator: "/").last.map { String($0) } ?? source
        if sources.count > 1 || isFolder(source) {
            if modules != nil { throw ValidationError("--modules requires a single kernel file") }
            let archive = try sources.count > 1 ? TarStream(files: sources) : TarStream(folder: source)
            // The one that holds the kernel gives the name.
            let files = sources.compactMap { $0.split(separator: "/").last.map { String($0) } }
            let title = files.first { $0.hasPrefix("linux-image") || $0.hasPrefix("linux-binary") } ?? name
            return .file(name: title, bytes: { try await archive.next() }, modules: nil)
        }
        let file = try SentFile(source)
        guard let modules else { return .file(name: name, bytes: { try await file.next() }, modules: nil) }
        let archive = try TarStream(folder: modules)
        return .file(name: name, bytes: { try await file.next() }, modules: { try await archive.next() })
    }
}

/// `covey kernel inspect`.
private struct KernelInspectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show the details of a kernel.",
        discussion: "Example: covey kernel inspect debian")

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The kernel.")
    var kernel: String

    func perform(with client: CoveyClient) async throws {
        let kernel = try await client.kernels.get(kernel)
        try global.printed.object(kernel, name: kernel.metadata.name)
    }
}

/// `covey kernel rm`.
private struct KernelRemoveCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "rm", abstract: "Delete kernels.", discussion: "Example: covey kernel rm debian",
        aliases: ["delete"])

    @OptionGroup var global: GlobalOptions

    @Argument(help: "The kernels.")
    var kernels: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(kernels) { name in
            let asked = try await client.kernels.delete(name)
            try await client.finishShowing(asked.operation, quiet: global.quiet)
            try global.printed.mutated(asked.subject, name: name)
        }
    }
}
