internal import CoveyClient
internal import CoveyModel
internal import CoveySystem

/// The doctor's look at a daemon, where one answers, and at its host.
struct DoctorLook: Sendable {
    /// Whom to ask.
    let global: GlobalOptions
    /// The daemon's root folder; nil is that of the daemon that answers.
    let root: String?
    /// The configuration file; nil is the one in its place.
    let config: String?

    /// What the daemon says, where one answers.
    private struct Answer: Sendable {
        var version: DaemonVersion
        var node: Node
        /// What its store says; nil where that does not answer.
        var kept: Kept?
        var trouble: CoveyError?
        var peers: [Finding] = []
    }

    private struct Kept: Sendable {
        var leaks: Int
        var machines: [VirtualMachine]
        var images: [Image]
        var kernels: [Kernel]
        var networks: [Network]
    }

    /// What is found now. Errors: options that cannot be read.
    func findings() async throws -> [Finding] {
        var answer: Answer?
        var findings: [Finding] = []
        do { answer = try await global.connect { try await Self.ask($0) } } catch {
            let error = CoveyError.wrapping(error)
            if error.code == .invalid || error.code == .cancelled { throw error }
            findings.append(Finding("daemon.answers", .failure, error))
        }
        if let answer { findings += Self.found(answer) }
        guard let actions = CommandLineProgram.offline else { return findings }
        let blocks = (answer?.kept?.networks ?? []).map { ($0.metadata.name, $0.spec.block) }
        let question = HostQuestion(
            root: try place(answer?.version), file: config, daemonAnswers: answer != nil,
            blocks: Dictionary(blocks) { first, _ in first })
        let seen = await actions.examine(question)
        // What was looked at just now counts more than what the daemon saw when it started.
        return seen + findings.filter { finding in !seen.contains { $0.check == finding.check } }
    }

    /// How long the daemon's store may take to answer.
    private static let patience = Duration.seconds(10)

    private static func ask(_ client: CoveyClient) async throws -> Answer {
        async let kept = withDeadline(patience, "the daemon's store") {
            Kept(
                leaks: try await client.system.leaks().count, machines: try await client.machines.list(),
                images: try await client.images.list(), kernels: try await client.kernels.list(),
                networks: try await client.networks.list())
        }
        var answer = Answer(version: try await client.system.version(), node: try await client.nodes.local())
        do { answer.kept = try await kept } catch { answer.trouble = CoveyError.wrapping(error) }
        if answer.kept != nil, answer.node.status.address != nil {
            answer.peers = try await client.cluster.checkPeers()
        }
        return answer
    }

    private static func found(_ answer: Answer) -> [Finding] {
        var findings = [
            Finding("daemon.answers", .pass, "the daemon is responding; node \(answer.node.metadata.name)"),
            .daemonVersion(answer.version.version, commandLine: CoveyVersion.current),
        ]
        if let kept = answer.kept {
            let here = kept.machines.filter { $0.status.node == answer.node.metadata.id }
            findings.append(.leaks(kept.leaks))
            findings.append(.kernelVersions(of: kept.machines, kernels: kept.kernels))
            findings.append(.agentVersions(of: here, daemon: answer.version.version))
            findings += Finding.findings(images: kept.images, kernels: kept.kernels)
        }
        if let trouble = answer.trouble { findings.append(Finding("store.answers", .failure, trouble)) }
        return findings + answer.peers + Finding.findings(of: answer.node)
    }

    /// The root: as it is named, as the daemon says, or by the folder of the socket that was asked for.
    func place(_ daemon: DaemonVersion?) throws -> String? {
        if let root { return root }
        if let daemon { return daemon.root }
        guard let socket = try global.endpoint.socket else { return nil }
        let name = "/covey.sock"
        guard socket != DaemonEndpoint.standard.socket, socket.hasSuffix(name) else { return nil }
        return String(socket.dropLast(name.count))
    }
}
