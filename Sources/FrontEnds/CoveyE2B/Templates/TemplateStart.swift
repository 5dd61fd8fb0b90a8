internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// Runs a template's start command in a VM, and takes a snapshot once its ready command succeeds.
struct TemplateStart: Sendable {
    private static let readyLimit = Duration.seconds(600)

    let template: BuiltTemplate
    let client: CoveyClient
    let log: BuildLog

    /// Does nothing for a template that needs no snapshot, or has one.
    func prepare() async throws {
        guard template.settings.hasSnapshot else { return }
        if let found = try await ifFound({ try await client.snapshots.get(template.snapshot) }) {
            if found.status.state == .ready, !found.spec.deleting {
                return log.note("CACHED snapshot \(template.snapshot)")
            }
            try await client.operations.complete(client.snapshots.delete(template.snapshot, .purge))
        }
        var request = template.request
        request.image = "\(template.image.metadata.id)"
        request.name = "e2b-build-\(CoveyClient.requestID().suffix(12))"
        // The TTL deletes it if this daemon dies.
        request.ttl = Self.readyLimit * 2
        log.note("Starting a VM for the start command")
        let created = try await client.machines.create(request)
        let vm = "\(created.subject.metadata.id)"
        var failure: (any Error)?
        do {
            try await client.operations.complete(created)
            try await start(in: vm)
            log.note("Taking snapshot \(template.snapshot)")
            try await client.operations.complete(
                client.snapshots.create(of: vm, as: template.snapshot, labels: [TemplateSettings.label: ""]).asked)
        } catch { failure = error }
        // A cancelled task could not send it.
        _ = try await Task {
            try await ifFound { try await client.operations.complete(client.machines.delete(vm, force: true)) }
        }.value
        if let failure { throw failure }
    }

    private func start(in vm: String) async throws {
        guard let command = template.settings.startCommand else { return try await awaitReadiness(of: vm) }
        let started = AsyncStream.makeStream(of: Void.self)
        try await untilFirst {
            for await _ in started.stream {}
            try await awaitReadiness(of: vm)
        } or: {
            let code = try await run(command, in: vm, detach: true) { started.continuation.finish() }
            guard code == 0 else { throw CoveyError(.failure, "the start command exited with code \(code)") }
            try await waitForCancellation()
        }
    }

    private func awaitReadiness(of vm: String) async throws {
        try await withDeadline(Self.readyLimit, "waiting for the ready command to succeed") {
            // The default is E2B's.
            while try await run(template.settings.readyCommand ?? "sleep 20", in: vm, detach: false) != 0 {
                // The command is a probe.
                try await Task.sleep(for: .seconds(1))
            }
        }
    }

    private func run(_ command: String, in vm: String, detach: Bool, onEvent: @escaping @Sendable () -> Void = {})
        async throws -> Int32
    {
        let program = Program(arguments: ["/bin/bash", "-l", "-c", command], environment: ["E2B_SANDBOX": "true"])
        let exit = try await client.execs.run(
            vm, program, detach: detach, options: ExecOptions(follows: detach, isLogin: true)
        ) { piece in
            onEvent()
            if case .stdout(let bytes) = piece { log.write(bytes) }
            if case .stderr(let bytes) = piece { log.write(bytes) }
        }
        return exit?.code ?? -1
    }
}
