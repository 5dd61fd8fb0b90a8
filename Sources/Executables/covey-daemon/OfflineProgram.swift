internal import CoveyCLI
internal import CoveyCluster
internal import CoveyConfiguration
internal import CoveyDaemon
internal import CoveyDoctor
internal import CoveyModel
internal import CoveySystem

/// What `covey` does to a root whose daemon does not run.
enum OfflineProgram {
    static let actions = OfflineActions(
        runDaemon: { try await DaemonProgram.run($0) },
        restore: { root, source in
            let (store, etcd) = try effectiveStore(root.store, root.configuration.etcd, state: root.state)
            let offline = OfflineRestore(OfflineState(folder: root.state, run: root.run, etcd: etcd))
            let report: OfflineRestore.Restored
            switch source {
            case .file(let file, let replaces):
                report = try await offline.restore(file, into: store, replaces: replaces)
            case .survivingWorker(let backup):
                guard root.store == nil else {
                    throw CoveyError(
                        .invalid, "a worker can only restore a backup into its own SQLite store",
                        remedy: "remove the setting store, or specify either a file or --survivor")
                }
                report = try await offline.restoreOnWorker(backup)
            case .survivingVoter:
                guard store == "etcd" else {
                    throw CoveyError(
                        .invalid, "this root directory has no managed etcd member",
                        remedy: "--survivor requires store: etcd")
                }
                report = try await offline.recover(from: nil, replaces: false)
            }
            return RestoredState(
                store: report.store, keys: report.keys, revision: report.revision, incarnation: report.incarnation)
        },
        move: { root, target in
            let offline = OfflineMove(OfflineState(folder: root.state, run: root.run))
            let report = try await offline.move(from: root.store, to: target)
            return MovedState(from: report.from, to: report.to, incarnation: report.incarnation)
        },
        uninstall: { try await HostChanges(state: $0.state, machines: $0.machines, run: $0.run).takeBack() },
        setAddress: { try await NodeRelocation.set($1, voters: $2, state: $0.state) },
        examine: { await examine($0) },
        repair: { repair in
            try await BlockingPool("covey-doctor").run { try repair.carryOut(allowVMTraffic: FirewallCheck.repair) }
        })

    /// What the configuration says is looked for, and the host's own defaults where it cannot be read.
    private static func examine(_ question: HostQuestion) async -> [Finding] {
        var findings: [Finding] = []
        let environment = DaemonProgram.environment()
        func settings(_ file: String?, _ environment: [String: String]) throws -> (DaemonConfiguration, DaemonSettings)
        {
            let resolved = try ResolvedConfiguration.load(root: question.root, file: file, environment: environment)
            var configuration = resolved.configuration
            do { return (configuration, try DaemonProgram.settings(configuration)) } catch {
                findings.append(Finding("config.readable", .failure, CoveyError.wrapping(error)))
                configuration.socketGroup = nil
                return (configuration, try DaemonProgram.settings(configuration))
            }
        }
        let found: (configuration: DaemonConfiguration, settings: DaemonSettings)
        do { found = try settings(question.file, environment) } catch {
            findings.append(Finding("config.readable", .failure, CoveyError.wrapping(error)))
            do {
                found = try settings("/dev/null", environment.filter { $0.key == "COVEY_ROOT" })
            } catch { return findings + [Finding("config.defaults", .failure, CoveyError.wrapping(error))] }
        }
        let (configuration, settings) = found
        let file = question.file ?? environment["COVEY_CONFIG"] ?? configuration.folders.configuration
        if findings.isEmpty { findings.append(Finding("config.readable", .pass, "the configuration is valid")) }
        let examination = HostExamination(
            settings, configuration: file,
            authorities: [configuration.registryAuthorities, configuration.catalogCA, configuration.guestCA]
                .compactMap(\.self), daemonAnswers: question.daemonAnswers, blocks: question.blocks)
        return await examination.findings() + findings
    }
}
