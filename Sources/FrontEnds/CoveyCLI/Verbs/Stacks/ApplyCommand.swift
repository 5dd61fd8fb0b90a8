internal import ArgumentParser
internal import CoveyModel
internal import CoveyStacks
internal import CoveySystem
internal import CoveyText
internal import FoundationEssentials

/// `covey apply`.
struct ApplyCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "apply",
        abstract: "Create or update networks, volumes, images, VMs and services from a stack file.",
        discussion: """
            It checks its plan, prints it, and then makes exactly those changes. A key or an entry that the last file \
            had and this one lacks is reset, and values that were set by hand stay. A running VM is restarted if it \
            cannot get a change otherwise. After a failure, run the command again to continue.

              stack: shop
              networks:
                front: { egress: closed }
              volumes:
                data: { size: 1G }
              machines:
                db:
                  image: debian
                  networks: [front]
                  volumes: ["data:/var/lib/db"]
                web:
                  image: debian
                  networks: [front]
                  ports: ["8080:80"]
                  after: [db]

            Example: covey apply -f stack.yaml --dry-run
            """)

    @OptionGroup var global: GlobalOptions

    @Option(name: .shortAndLong, help: "Stack file, or - for standard input.")
    var file: String?

    @Flag(name: .customLong("dry-run"), help: "Check and print the plan without applying it.")
    var dryRun = false

    @Flag(help: "Delete this stack's VMs, services and networks that the file no longer declares. Volumes are kept.")
    var prune = false

    @Flag(help: "Recreate a VM if a key cannot be changed in place. Its root disk goes to the trash.")
    var replace = false

    @Flag(help: "With --replace: also if the trash cannot keep a VM's root disk.")
    var discard = false

    @Flag(help: "Print the JSON Schema for stack files.")
    var schema = false

    func validate() throws {
        if schema == (file != nil) { throw ValidationError("specify either -f FILE or --schema") }
        if discard, !replace { throw ValidationError("--discard needs --replace") }
    }

    func perform() async throws -> Int32 {
        guard let file else {
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
            Standard.output(String(decoding: try encoder.encode(StackSchema.value), as: UTF8.self) + "\n")
            return 0
        }
        let declared = try StackFile.read(try await ApplyCommand.text(of: file), path: file == "-" ? "stdin" : file)
        let stack = try await BlockingPool("covey-stack").run { try StackInputs(file: file).resolve(declared) }
        return try await global.connect { client in
            var run = StackRun(
                stack, .init(prunes: prune, replaces: replace), discards: discard, client: client, quiet: global.quiet)
            try await run.run(dryRun: dryRun, show: show)
            return 0
        }
    }

    private func show(_ plan: StackPlan) throws {
        let columns: [Column<PlannedStep>] = [
            Column("ACTION") { $0.action }, Column("KIND") { $0.kind }, Column("NAME") { $0.name },
            Column("WHAT") { $0.text },
        ]
        try global.printed.list(plan.steps.map { PlannedStep($0) }, columns) { "\($0.kind)/\($0.name)" }
        guard !global.quiet else { return }
        for text in plan.steps.compactMap(\.imageNote) { Standard.error("note: \(text)\n") }
        guard plan.steps.contains(where: { !$0.unlisted.isEmpty }) else { return }
        Standard.error(
            "note: the values that are not in the file stay, and count as set by hand from now on; "
                + "to remove one, write KEY: !reset\n")
    }

    private static func text(of file: String) async throws -> String {
        do {
            return try await BlockingPool("covey-stack").run { try TextFile(input: file, limit: .mebibytes(4)).text }
        } catch var error as CoveyError where error.code == .notFound {
            error.remedy = "specify a stack file, or - for standard input"
            throw error
        }
    }
}

extension StackStep {
    /// Says that a VM or service keeps an image whose name now means another.
    fileprivate var imageNote: String? {
        guard there?.hasOldImage == true, action != .remove, let image = resource.text("image"),
            !differences.contains(where: { $0.field == "image" })
        else { return nil }
        let name = resource.name
        let remedy =
            resource.kind == .services
            ? "covey service update \(name) --image \(image)"
            : "delete the VM and its root disk with covey vm rm -f \(name), and apply again"
        return "\(name) keeps the image that was named \(image); for the new one: \(remedy)"
    }
}
