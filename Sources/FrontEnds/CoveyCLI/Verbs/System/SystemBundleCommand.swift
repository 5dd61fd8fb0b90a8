internal import ArgumentParser
internal import CoveyClient
internal import CoveyConfiguration
internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// `covey system bundle`.
struct SystemBundleCommand: Verb, HostCommand {
    static let configuration = CommandConfiguration(
        commandName: "bundle", abstract: "Create a support bundle for troubleshooting.",
        discussion: """
            The bundle contains the results of `covey doctor`, versions, configuration, nodes, VMs, images, networks, \
            operations, events, and recent daemon and guard logs. If the daemon is down, it contains only host \
            information. Environment values, command arguments, credentials, keys and user data are redacted. Review \
            it before sharing: tar -xzOf FILE | less

            Example: covey system bundle
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var place: RootOptions

    @Flag(help: "Include each VM's recent console output, which may contain secrets.")
    var console = false

    @Argument(help: "Output file (default: ./covey-bundle-TIME.tar.gz).", completion: .file())
    var file: String?

    func perform() async throws -> Int32 {
        let now = wallClockTime()
        let target =
            file ?? "covey-bundle-\(now.description.prefix(19).map { $0 == ":" ? "-" : String($0) }.joined()).tar.gz"
        guard !fileExists(target) else {
            throw CoveyError(.conflict, "\(target) already exists", remedy: "choose another file name")
        }
        let bundle = try await collect(now)
        try await BlockingPool("covey-bundle").run { try BundleArchive(target).write(bundle.files) }
        try global.printed.object(["file": target], name: target)
        return 0
    }

    private func collect(_ now: Timestamp) async throws -> SupportBundle {
        let doctor = DoctorLook(global: global, root: place.root, config: place.config)
        let answer: Result<DaemonMaterial, any Error>
        do {
            answer = .success(
                try await global.connect { [console] in
                    try await DaemonMaterial.collect($0, consoleLines: console ? 200 : 0)
                })
        } catch { answer = .failure(error) }
        let material = try? answer.get()
        var bundle = SupportBundle(Scrubber(known: try material?.secrets ?? []))
        do { bundle.add("doctor.json", try await doctor.findings()) } catch { bundle.missing("doctor", error) }
        switch answer {
        case .success(let material): material.add(to: &bundle)
        case .failure(let error): bundle.missing("daemon/answer", error)
        }
        let configuration: ResolvedConfiguration?
        do {
            configuration = try ResolvedConfiguration.load(
                root: try doctor.place(material?.version), file: place.config, environment: ProcessEnvironment.all)
        } catch {
            configuration = nil
            bundle.missing("configuration", error)
        }
        bundle = try await BlockingPool("covey-bundle").run { [bundle] in
            var bundle = bundle
            HostMaterial.add(configuration, to: &bundle)
            return bundle
        }
        bundle.add(
            "README.txt",
            lines: [
                "covey \(CoveyVersion.current) on \(now)", "",
                "doctor.json: results of covey doctor", "node.json, nodes.json: hosts and their conditions",
                "machines/: spec and status of each VM", "events.json, operations.json: recent events and operations",
                "daemon/: daemon diagnostics", "host/: host diagnostics",
                "Possible secrets are replaced with \(Scrubber.mark).",
            ])
        return bundle
    }
}
