internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey image share`.
struct ImageShareCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "share", abstract: "Let every tenant use an image.",
        discussion: """
            A tenant's own image of the same name comes first.

            Example: covey image share nginx
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(help: "Stop sharing it. VMs that have it keep it.")
    var off = false

    @Argument(help: "The image.")
    var name: String

    func perform() async throws -> Int32 {
        try global.printed.mutated(try await global.connect { try await $0.images.share(name, !off) }, name: name)
        return 0
    }
}

/// `covey kernel share`.
struct KernelShareCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "share", abstract: "Let every tenant use a kernel.",
        discussion: """
            A tenant without a kernel of its own boots a shared one.

            Example: covey kernel share
            """)

    @OptionGroup var global: GlobalOptions

    @Flag(help: "Stop sharing it. VMs that have it keep it.")
    var off = false

    @Argument(help: "The kernel (default: the default kernel).")
    var name: String?

    func perform() async throws -> Int32 {
        let kernel = try await global.connect { client in
            if let name { return try await client.kernels.share(name, !off) }
            let own = try await client.kernels.list().filter { $0.metadata.tenant == client.tenant }
            guard let standard = own.first(where: \.spec.isDefault) else {
                throw CoveyError(
                    .notFound, "there is no default kernel", remedy: "import one: covey kernel import debian")
            }
            return try await client.kernels.share(standard.metadata.name, !off)
        }
        try global.printed.mutated(kernel, name: kernel.metadata.name)
        return 0
    }
}
