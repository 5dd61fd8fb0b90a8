internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

extension [Column<CatalogEntry>] {
    /// What is shown of an entry.
    fileprivate static var ofCatalog: [Column<CatalogEntry>] {
        [
            Column("NAME") { "\($0.catalog)/\($0.name)" }, Column("KIND") { $0.kind.rawValue },
            Column("ARCH") { $0.architecture.rawValue }, Column("SIZE") { $0.size.rounded },
            Column("KERNEL") { $0.kernel ?? "-" }, Column("SUMMARY") { $0.summary ?? "-" },
        ]
    }
}

/// `covey image catalog`.
struct ImageCatalogCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "catalog", abstract: "List the images and bundles in the configured catalogs.",
        discussion: "Example: covey image catalog")

    @OptionGroup var global: GlobalOptions

    @Flag(help: "Include unsigned and plain HTTP catalogs.")
    var insecure = false

    @Argument(help: "Catalog to list (default: all).")
    var catalog: String?

    func perform(with client: CoveyClient) async throws {
        let entries = try await client.images.catalogEntries(
            of: catalog, kinds: [.image, .bundle], insecure: insecure)
        try global.printed.list(entries, .ofCatalog) { "\($0.catalog)/\($0.name)" }
    }
}

/// `covey kernel catalog`.
struct KernelCatalogCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "catalog", abstract: "List the kernels in the configured catalogs.",
        discussion: "Example: covey kernel catalog")

    @OptionGroup var global: GlobalOptions

    @Flag(help: "Include unsigned and plain HTTP catalogs.")
    var insecure = false

    @Argument(help: "Catalog to list (default: all).")
    var catalog: String?

    func perform(with client: CoveyClient) async throws {
        let entries = try await client.images.catalogEntries(of: catalog, kinds: [.kernel], insecure: insecure)
        try global.printed.list(entries, .ofCatalog) { "\($0.catalog)/\($0.name)" }
    }
}

/// `covey kernel pull`.
struct KernelPullCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "pull", abstract: "Pull a kernel from a catalog.",
        discussion: """
            A NAME without a catalog is taken from the first catalog that lists it. The new kernel becomes the default \
            unless --no-default is given.

            Example: covey kernel pull acme/6.12.9-cloud
            """)

    @OptionGroup var global: GlobalOptions

    @Option(name: .customLong("name"), help: "Local name of the kernel (default: its name in the catalog).")
    var kernelName: String?

    @Flag(inversion: .prefixedNo, help: "Make it the default kernel.")
    var `default` = true

    @Flag(help: "Allow unsigned and plain HTTP catalogs.")
    var insecure = false

    @Flag(name: .shortAndLong, help: "Return without waiting for completion.")
    var detach = false

    @Argument(help: "CATALOG/NAME or NAME.")
    var name: String

    func perform(with client: CoveyClient) async throws {
        let asked = try await client.kernels.importKernel(
            .catalog(CatalogReference(name, insecure: insecure)), name: kernelName, isDefault: `default`)
        if !detach { try await client.finishShowing(asked.operation, quiet: global.quiet) }
        let now = detach ? asked.subject : try await client.kernels.get(asked.subject.metadata.id.description)
        try global.printed.mutated(now, name: now.metadata.name)
    }
}
