internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel

/// `covey inspect`.
struct InspectCommand: ClientVerb {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Show the details of VMs, images, volumes or networks.",
        discussion: """
            Each name is looked up in that order, and printed as a document of its own.

            Example: covey inspect -o json web
            """)

    enum Kind: String, CaseIterable, ExpressibleByArgument, Sendable { case vm, image, volume, network }

    @OptionGroup var global: GlobalOptions

    @Option(name: .customLong("type"), help: "Look for this kind of object only.")
    var kind: Kind?

    @Argument(help: "The names or ids.")
    var names: [String]

    func perform(with client: CoveyClient) async throws -> Int32 {
        try await forEach(names) { name in
            if let kind { return try await show(kind, name, client) }
            for kind in Kind.allCases {
                do {
                    return try await show(kind, name, client)
                } catch let error as CoveyError where error.code == .notFound || error.code == .invalid {
                    continue
                }
            }
            throw CoveyError(
                .notFound, "no VM, image, volume or network is named \(name)",
                remedy: "list them with covey ps -a or covey images")
        }
    }

    private func show(_ kind: Kind, _ name: String, _ client: CoveyClient) async throws {
        switch kind {
        case .vm: try show(try await client.machines.get(name)) { $0.metadata.name }
        case .image: try show(try await client.images.get(name)) { $0.metadata.name }
        case .volume: try show(try await client.volumes.get(name)) { $0.metadata.name }
        case .network: try show(try await client.networks.get(name)) { $0.metadata.name }
        }
    }

    private func show<Item: Encodable>(_ item: Item, name: (Item) -> String) throws {
        if names.count > 1, [.table, .yaml].contains(global.printed.format) { Standard.output("---\n") }
        try global.printed.object(item, name: name(item))
    }
}
