internal import CoveyCloudHypervisor
internal import CoveyCluster
internal import CoveyDoctor
internal import CoveyEtcdStore
internal import CoveyFirecracker
internal import CoveyGuardClient
internal import CoveyHostNetwork
package import CoveyModel
internal import CoveyNetwork
internal import CoveyQEMU
internal import CoveyRepositories
internal import CoveySQLiteStore
internal import CoveySystem
internal import Glibc

/// What can be said of a daemon's root and its host whether or not the daemon runs. It changes nothing.
package struct HostExamination: Sendable {
    private let settings: DaemonSettings
    private let root: ExaminedRoot
    private let authorities: [String]

    /// How long a store or a guard may take to answer.
    private static let patience = Duration.seconds(3)

    /// - Parameters:
    ///   - settings: What the daemon is told.
    ///   - configuration: Its file; nil where there is none.
    ///   - authorities: PEM files that the configuration names.
    ///   - daemonAnswers: Whether it runs: then its store is its own to speak of.
    ///   - blocks: The blocks of its networks, by their names, as far as they are known.
    package init(
        _ settings: DaemonSettings, configuration: String?, authorities: [String], daemonAnswers: Bool,
        blocks: [String: AddressBlock]
    ) {
        self.settings = settings
        self.authorities = authorities
        let paths = settings.paths
        var root = ExaminedRoot(
            state: paths.state, images: paths.images, machines: paths.machines, run: paths.run, socket: paths.socket,
            configuration: configuration, guardProgram: paths.guardProgram, guestProgram: paths.guestProgram,
            hasNetworks: settings.hasNetworks, keepsMember: settings.store == StoreRecord.own,
            daemonAnswers: daemonAnswers)
        root.socketGroup = settings.socketGroup
        root.names = settings.namesEndpoint.map { ExaminedRoot.Endpoint(address: $0.address, port: $0.port) }
        root.blocks = blocks
        root.memberPort = settings.etcd.listen.map { UInt16(clamping: $0.port) }
        self.root = root
    }

    /// What was found.
    package func findings() async -> [Finding] {
        var root = root
        var findings: [Finding] = []
        do { root.instance = try Identity.find(settings.paths.state)?.instance.description } catch {
            findings.append(Finding("store.identity", .failure, CoveyError.wrapping(error)))
        }
        do {
            findings += try await BlockingPool("covey-doctor").run { [root, settings] in
                let host = HostView.current
                var found = Examination(host, root).findings()
                // Others may not open what decides it.
                if host.user == 0 {
                    found.append(Finding(HostFactsReader.readAlone(binary: settings.qemu).driverFacts))
                    found.append(Finding(FirecrackerFactsReader.readAlone().driverFacts))
                    found.append(Finding(HostCheck.read(binary: settings.cloudHypervisor).driverFacts))
                }
                if found.contains(where: { $0.check == "network.nftables" && $0.state == .pass }) {
                    let state = settings.paths.state
                    if let iptables = FirewallCheck.finding(stateDirectory: state) { found.append(iptables) }
                    if let firewalld = FirewallCheck.firewalldFinding(stateDirectory: state) { found.append(firewalld) }
                }
                return found
            }
        } catch { findings.append(Finding("host.examined", .failure, CoveyError.wrapping(error))) }
        if !root.daemonAnswers {
            if geteuid() == 0 { findings.append(await store()) }
            if let found = await carrying() { findings.append(found) }
        }
        findings += certificates()
        if let found = await guardVersion() { findings.append(found) }
        return findings
    }

    // MARK: networks

    /// What of others is in the way of networks; a daemon that runs says so itself. Nil where nothing can be said.
    private func carrying() async -> Finding? {
        guard settings.hasNetworks, geteuid() == 0, let identity = try? Identity.find(settings.paths.state) else {
            return nil
        }
        let facts = await HostNetwork(instance: identity.instance, folder: settings.paths.state, sparePool: 0).facts()
        // What is missing altogether is told by its own requirement.
        guard facts.available else { return nil }
        let check = "network.carried"
        guard !facts.problems.isEmpty else { return Finding(check, .pass, "this host supports VM networks") }
        return Finding(check, .warning, facts.problems.joined(separator: "; "))
    }

    // MARK: store

    private func store() async -> Finding {
        let check = "store.readable"
        do {
            if let record = try StoreRecord.load(settings.paths.state) { try record.check(settings.store) }
            guard settings.store != nil else {
                let file = OpenStore.file(settings.paths.state)
                return try await SQLiteStore.examine(file)
                    ? Finding(check, .pass, "the store \(file) is intact")
                    : Finding(check, .pass, "no store exists yet; the daemon creates it")
            }
            return try await withDeadline(Self.patience, "connecting to the store") { [settings] in
                try await withStore(settings.store, folder: settings.paths.state) { store in
                    try await store.checkUsable()
                    return Finding(check, .pass, "state is stored in \(try StoreRecord.name(of: settings.store))")
                }
            }
        } catch {
            return Finding(check, .failure, CoveyError.wrapping(error))
        }
    }

    // MARK: certificates

    private func certificates() -> [Finding] {
        var own: [String] = []
        var authorities = authorities
        if root.keepsMember {
            let pki = "\(settings.paths.state)/etcd/pki"
            authorities += ["\(pki)/ca.pem"].filter { fileExists($0) }
            own += ["member.pem", "client.pem"].map { "\(pki)/\($0)" }.filter { fileExists($0) }
        } else if let text = settings.store, let tls = try? EtcdAddress(text).tls {
            authorities += [tls.authorities].compactMap(\.self)
            own += [tls.certificate].compactMap(\.self)
        }
        // Of authorities one is enough; of a chain all are needed.
        return authorities.map { certificate($0) { $0.max { $0.ends < $1.ends } } }
            + own.map { certificate($0) { $0.min { $0.ends < $1.ends } } }
    }

    private func certificate(_ path: String, _ choose: ([CertificateAge]) -> CertificateAge?) -> Finding {
        let check = "certificate.\(path.split(separator: "/").last ?? "")"
        do {
            guard let age = choose(try CertificateAge.read(path)) else {
                return Finding(check, .warning, "\(path) contains no certificate", remedy: "specify another file")
            }
            return age.finding(check, path, at: Daemon.now())
        } catch { return Finding(check, .failure, CoveyError.wrapping(error)) }
    }

    // MARK: versions

    /// Nil where no guard runs: the daemon starts one as soon as it needs it.
    private func guardVersion() async -> Finding? {
        let check = "version.guard"
        guard let identity = try? Identity.find(settings.paths.state) else { return nil }
        let socket = "\(settings.paths.run)/guard.sock"
        guard fileExists(socket) else { return nil }
        let reactor: Reactor
        do { reactor = try Reactor() } catch { return Finding(check, .failure, CoveyError.wrapping(error)) }
        defer { reactor.shutdown() }
        let client = GuardClient(
            socketPath: socket, instance: identity.instance, reactor: reactor, patience: Self.patience)
        let answer: Result<GuardDescription, any Error>
        do { answer = .success(try await client.facts()) } catch { answer = .failure(error) }
        await client.close()
        do {
            let facts = try answer.get()
            return .guardVersion(facts.version, process: facts.processID, commandLine: CoveyVersion.current)
        } catch let error as CoveyError where error.code == .unavailable || error.code == .notFound {
            return Finding(check, .pass, "the guard is not running; the daemon starts it")
        } catch { return Finding(check, .failure, CoveyError.wrapping(error)) }
    }
}
