internal import ArgumentParser
internal import CoveyConfiguration
internal import CoveyModel

/// Names a root whose daemon does not run.
struct RootOptions: ParsableArguments, Sendable {
    @Option(help: "The daemon's root directory (COVEY_ROOT).", completion: .directory)
    var root: String?

    @Option(help: "The daemon's configuration file (COVEY_CONFIG).", completion: .file())
    var config: String?

    @Option(help: "The daemon's store, if not set in the configuration: sqlite or etcd://….")
    var store: String?

    /// What the configuration says of it.
    func resolved() throws -> OfflineRoot {
        let resolved = try ResolvedConfiguration.load(
            root: root, file: config, flags: store.map { [.store: $0] } ?? [:], environment: ProcessEnvironment.all)
        let folders = resolved.configuration.folders
        return OfflineRoot(
            state: folders.state, machines: folders.machines, run: folders.run, store: resolved.configuration.store,
            configuration: resolved.configuration)
    }
}

/// `covey system restore`.
struct SystemRestoreCommand: Verb, HostCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Restore the daemon's state from a backup. The daemon must be stopped.",
        discussion: """
            A new root directory takes the identity of the one that was backed up. All daemons that use the store must \
            be stopped.

            With `store: etcd`, the file can also be an etcd snapshot from state/etcd.snapshots; the daemon's managed \
            member starts a new etcd cluster from it. If the other members are permanently lost, --survivor starts one \
            from this member's current data instead. Both are refused while another member responds. Afterwards, run \
            `covey system uninstall` on the other members' hosts and join them again.

            If all voters of a cluster are permanently lost, a backup with --survivor takes a worker out of the cluster, \
            with its VMs. Afterwards, run `covey cluster init` on it.

            Example: covey system restore /var/backups/covey-2026-01-31 --root /srv/covey
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var place: RootOptions

    @Argument(help: "A file written by `covey system backup`, or an etcd snapshot.", completion: .file())
    var file: String?

    @Flag(help: "Discard the existing state.")
    var replace = false

    @Flag(help: "Recover after all other etcd members are permanently lost. A worker also needs a backup.")
    var survivor = false

    func validate() throws {
        if !survivor, file == nil { throw ValidationError("specify a file or --survivor") }
        if survivor && replace {
            throw ValidationError("--survivor cannot be used with --replace")
        }
    }

    func perform() async throws -> Int32 {
        let source: OfflineActions.Source =
            switch file {
            case nil: .survivingVoter
            case let file? where survivor: .survivingWorker(backup: file)
            case let file?: .file(file, replaces: replace)
            }
        let restored = try await OfflineActions.current.restore(try place.resolved(), source)
        try global.printed.object(restored, name: restored.incarnation)
        return 0
    }
}

/// `covey system move`.
struct SystemMoveCommand: Verb, HostCommand {
    static let configuration = CommandConfiguration(
        commandName: "move", abstract: "Move the daemon's state to another store. The daemon must be stopped.",
        discussion: """
            VMs keep running. If the move is interrupted, exactly one of the two stores has the state and the daemon \
            starts only with that one; run the command again to finish. Afterwards, set `store` to the new store.

            Example: covey system move --to etcd://10.0.0.1:2379,10.0.0.2:2379 --root /srv/covey
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var place: RootOptions

    @Option(help: "Target store: sqlite, etcd, or etcd://HOST:PORT,HOST:PORT/PREFIX?ca=FILE&cert=FILE&key=FILE.")
    var to: String

    func perform() async throws -> Int32 {
        guard to == "sqlite" || to == "etcd" || to.hasPrefix("etcd://") else {
            throw ValidationError("--to must be sqlite, etcd or etcd://HOST:PORT")
        }
        let moved = try await OfflineActions.current.move(try place.resolved(), to == "sqlite" ? nil : to)
        try global.printed.object(moved, name: moved.to)
        Standard.error("start the daemon with --store \(to) from now on, or set `store: \(to)`\n")
        return 0
    }
}

/// `covey system uninstall`.
struct SystemUninstallCommand: Verb, HostCommand {
    static let configuration = CommandConfiguration(
        commandName: "uninstall", abstract: "Undo the daemon's changes to the host. The daemon must be stopped.",
        discussion: """
            Removes bridges, tap devices, firewall rules and the resolver file, and restores host settings. Stored \
            VMs, images and volumes are kept for the daemon's next start.

            A managed etcd member leaves its cluster. The remaining members must have a quorum without it.

            Example: covey system uninstall --root /srv/covey
            """)

    @OptionGroup var global: GlobalOptions
    @OptionGroup var place: RootOptions

    func perform() async throws -> Int32 {
        for line in try await OfflineActions.current.uninstall(try place.resolved()) { Standard.output(line + "\n") }
        return 0
    }
}
