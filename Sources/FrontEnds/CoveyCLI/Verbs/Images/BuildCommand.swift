internal import ArgumentParser
internal import CoveyBuild
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// `covey build`.
struct BuildCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "build", abstract: "Build an image from a Dockerfile.",
        discussion: """
            BuildKit runs in the VM covey-builder, which is created on first use, keeps the build cache and stops when \
            it is idle. FROM finds local images first. A tag moves only when the build has succeeded.

            Example: covey build -t app .
            """)

    /// Each context gets a new directory name, or BuildKit would compare its files by size and time.
    private static let script = """
        trap 'rm -rf "/var/tmp/$0" "/run/$0"' EXIT
        trap 'exit 129' HUP TERM
        mkdir "/var/tmp/$0"
        tar -x -C "/var/tmp/$0"
        /usr/libexec/docker/cli-plugins/docker-buildx build --progress plain --iidfile "/run/$0/id" \
        --file "/run/$0/Dockerfile" "$@" "/var/tmp/$0" >&2
        cat "/run/$0/id"
        """

    @OptionGroup var global: GlobalOptions
    @Option(name: .shortAndLong, help: "Name of the image. Repeatable.") var tag: [String] = []
    @Option(name: .shortAndLong, help: "The Dockerfile (default: DIRECTORY/Dockerfile).", completion: .file()) var file:
        String?
    @Option(help: "The stage to build.") var target: String?
    @Option(help: "Set an ARG: NAME=VALUE, or NAME for the value in the environment. Repeatable.") var buildArg:
        [String] = []
    @Option(help: "A secret for RUN --mount: id=ID,src=FILE or id=ID,env=NAME. Repeatable.") var secret: [BuildSecret] =
        []
    @Flag(help: "Run every step again.") var noCache = false
    @Argument(help: "The build context.", completion: .directory) var directory: String

    func perform() async throws -> Int32 {
        let names = try tag.map { try ImageReference($0) }
        let id = "build-\(CoveyClient.requestID())"
        let inputs = try await BlockingPool().run { @Sendable in
            try BuildInputs(directory: directory, dockerfile: file, secrets: secret)
        }
        let arguments = arguments(id)
        return try await global.connect { client in
            let builder = Builder(client) { if !global.quiet { Standard.error("covey: \($0)\n") } }
            try await builder.run(text: inputs.dockerfile + arguments.joined(separator: " ")) {
                let digest = try await build(inputs, id, arguments, client)
                let image = try await builder.images.collect(digest, as: names)
                try global.printed.mutated(image, name: image.metadata.name)
            }
            return 0
        }
    }

    private func arguments(_ id: String) -> [String] {
        var words = tag.map { "--tag=\($0)" }
        if let target { words.append("--target=\(target)") }
        if noCache { words.append("--no-cache") }
        for name in buildArg {
            if let pair = name.contains("=") ? name : ProcessEnvironment[name].map({ "\(name)=\($0)" }) {
                words.append("--build-arg=\(pair)")
            }
        }
        return words + secret.enumerated().map { "--secret=id=\($1.id),src=/run/\(id)/secret-\($0)" }
    }

    private func build(_ inputs: BuildInputs, _ id: String, _ arguments: [String], _ client: CoveyClient) async throws
        -> ContentDigest
    {
        // The builder's /run is in memory, so no secret reaches its disk.
        let files = Guarded(inputs.archive(in: id)[...])
        try await client.streams.unpack(
            Builder.name, UnpackWish(path: "/run", isPlainArchive: true), input: { files.use { $0.popFirst() } },
            note: { _ in })
        let (result, log, streams) = (Guarded([UInt8]()), Guarded(LogTail(lines: 200)), try StandardStreams())
        let program = Program(arguments: ["/bin/sh", "-ec", Self.script, id] + arguments, standardInput: true)
        let exit = try await client.execs.run(
            Builder.name, program, source: ExecSource(standardInput: inputs.context.next)
        ) { piece in
            if case .stdout(let bytes) = piece { result.use { $0 += bytes } }
            guard case .stderr(let bytes) = piece else { return }
            if global.quiet {
                log.use { $0.append(LogChunk(.stderr, bytes)) }
            } else {
                try await streams.write(STDERR_FILENO, bytes)
            }
        }
        if exit?.code == 0, let digest = ContentDigest(String(decoding: result.use { $0 }, as: UTF8.self)) {
            return digest
        }
        for chunk in log.use({ $0.result }) { try await streams.write(STDERR_FILENO, chunk.bytes) }
        throw CoveyError(
            .failure, "the build failed",
            remedy:
                "see the step's output above; no image or tag has changed. For a flag that the builder does not know, "
                + "start the Dockerfile with # syntax=docker/dockerfile:1")
    }
}
