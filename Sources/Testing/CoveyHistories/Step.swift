/// One thing that an operator, a guest or a fault does. Steps name resources, so any subset of a history can be run.
struct Step: Sendable, CustomStringConvertible {
    /// What a command may do to data.
    enum Effect: Sendable {
        case nothing
        case creates(String, copying: String?)
        /// Creates a VM that may delete itself.
        case createsExpendable(String, copying: String?)
        /// Lets a VM, its anonymous volumes or its scheduled snapshots delete themselves.
        case exposes(String)
        case deletes(String)
        case reverts(String, to: String)
        case forksStack(String, as: String)
        case removesStack(String)
        /// Deletes those that it prints.
        case prunes(among: [String])
        /// Gives a name the content of another.
        case overwrites(String, with: String)
        /// Sets or removes the protection of the volume that it names.
        case protects(Bool)
        /// Ends the replication and the backups of the volume that it names.
        case unprotects
    }

    /// Commands that put a new VM in the place of another. They end with the first that fails.
    struct Replacement: Sendable {
        /// The VM that they may delete.
        let old: String?
        let commands: [String]
        /// The content of ``Step/file``.
        let file: String?
        var cut: PowerCut?
    }

    struct PowerCut: Sendable {
        let host: String
        /// See ``Fleet/doom(_:delay:)``.
        let delay: Int
        /// Whether the host never returns.
        let isFinal: Bool
    }

    enum StackRestore: Equatable, Sendable {
        case copying(String)
        case keepingExisting
        case replacing

        /// The name of the copy; nil in place.
        var copy: String? { if case .copying(let name) = self { name } else { nil } }

        var options: [String] {
            switch self {
            case .copying(let name): ["--as", name]
            case .keepingExisting: ["--keep-existing"]
            case .replacing: ["--replace"]
            }
        }
    }

    /// Stands for the path of a replacement's file.
    static let file = "FILE"
    /// The one name that is used again. Its root disk is not followed.
    static let stackMachine = "stack-db"

    enum Action: Sendable {
        case replace(Replacement)
        /// Points the backup store to a new directory.
        case addStore(String)
        case removeStore
        case covey([String], Effect)
        /// A command that reads a text.
        case feed(String, [String], Effect)
        case apply(StackFile)
        /// Restores the volumes of one of the backups over the live ones.
        case restoreVolumes(choice: Int, discards: Bool)
        case backUpStack(String)
        /// Restores this cluster's newest backup of a stack, and first makes one if there is none.
        case restoreStack(String, StackRestore)
        /// The same on a second cluster, which runs for one period of its schedule.
        case restoreElsewhere(String)
        /// Restores one of the entries of the host's trash, or purges it if there is no name.
        case takeFromTrash(choice: Int, as: String?)
        /// Creates a tenant with a volume, and removes both.
        case removeTenant(String)
        case cancelOperation(choice: Int)
        case leave
        /// A command that is left running.
        case launch([String])
        case write(marker: String, disk: String, vm: String)
        case wait(seconds: Int)
        case event(HostEvent)
        /// Powers the host off for good.
        case lose
        case drain(String)
        case remove(String, force: Bool)
        /// A migration during which a host loses power.
        case interrupt(vm: String, to: String, mode: String, victim: String, delay: Int)
        /// Recovers one of the leaks that the host lists.
        case recover(as: String, choice: Int)
        case shutDown
        case join
        case backUp
        case restore
    }

    let host: String
    let action: Action
    /// Whether the disks of all hosts are nearly full during it.
    var crowdsDisks = false

    /// The command that it runs, if it is one.
    var words: [String] {
        switch action {
        case .covey(let words, _), .launch(let words), .feed(_, let words, _): words
        case .apply(let file): ["apply", "--replace", "--prune", "-f", "\(file.stack).yaml"]
        case .restoreVolumes(let choice, let discards):
            ["backup", "restore", "BACKUP-\(choice)", "--replace"] + (discards ? ["--discard"] : [])
        case .backUpStack(let stack): ["backup", "create", "--stack", stack]
        case .restoreStack(let stack, let mode): ["backup", "restore", "--stack", stack] + mode.options
        case .restoreElsewhere(let stack): ["backup", "restore", "--stack", stack]
        case .takeFromTrash(let choice, let name?): ["trash", "restore", "ENTRY-\(choice)", "--as", name]
        case .takeFromTrash(let choice, nil): ["trash", "purge", "ENTRY-\(choice)"]
        case .removeTenant(let name): ["tenant", "rm", name]
        case .cancelOperation(let choice): ["operation", "cancel", "OPERATION-\(choice)"]
        case .removeStore: ["backup", "store", "rm", "store0"]
        case .leave: ["cluster", "leave"]
        case .drain(let node): ["node", "drain", node]
        case .remove(let node, let force): ["node", "rm"] + (force ? ["--force", node] : [node])
        case .interrupt(let vm, let target, let mode, _, _): ["vm", "migrate", vm, "--to", target, "--mode", mode]
        case .recover(let name, let choice): ["doctor", "--leaks", "--recover", "LEAK-\(choice)", "--as", name]
        case .shutDown: ["system", "shutdown"]
        case .backUp: ["cluster", "backup", "BACKUP"]
        case .restore: ["cluster", "restore", "BACKUP", "--replace"]
        case .join: ["cluster", "join"]
        case .addStore(let directory): ["backup", "store", "add", "store0", directory, "--replace"]
        case .write, .wait, .event, .lose, .replace: []
        }
    }

    var description: String { line + (crowdsDisks ? "  # on nearly full disks" : "") }

    private var line: String {
        let command = "\(host)$ covey \(words.joined(separator: " "))"
        return switch action {
        case .write(let marker, let disk, let vm): "\(host)$ covey exec \(vm) ...  # write \(marker) to \(disk), sync"
        case .wait(let seconds): "\(host)$ sleep \(seconds)"
        case .event(let event): "\(host): \(event.rawValue)"
        case .lose: "\(host): power off, never to return"
        case .launch: "\(command) &"
        case .interrupt(_, _, _, let victim, let delay): "\(command)  # \(victim) loses power at point \(delay)"
        case .restoreElsewhere: "\(command)  # on a second cluster, which then runs for a period"
        case .shutDown: "\(command); poweroff"
        case .restore: "\(command)  # with all daemons stopped"
        case .replace(let replacement):
            "\(host)$ " + replacement.commands.map { "covey \($0)" }.joined(separator: " && ")
                + (replacement.cut.map {
                    "  # \($0.host) loses power at point \($0.delay)\($0.isFinal ? ", for good" : "")"
                } ?? "")
        case .apply(let file): "\(command)  # \(file)"
        case .covey, .drain, .remove, .recover, .join, .backUp, .addStore, .removeStore, .feed, .restoreVolumes,
            .takeFromTrash, .removeTenant, .cancelOperation, .leave, .backUpStack, .restoreStack:
            command
        }
    }
}

/// The faults that a host has.
struct HostState: Hashable, Sendable {
    var isOn = true
    var hasDaemon = true
    var isCut = false
    var isFull = false
    var isSlow = false
    var isLost = false

    var reachesStore: Bool { isOn && !isCut }
    var isServing: Bool { reachesStore && hasDaemon }
    var isHealthy: Bool { isServing && !isFull }

    mutating func apply(_ event: HostEvent) {
        switch event {
        case .killDaemon, .stopDaemon: hasDaemon = false
        case .powerOff: (isOn, hasDaemon) = (false, false)
        case .start:
            isOn = !isLost
            hasDaemon = !isLost
        case .slowDown, .speedUp: isSlow = event == .slowDown
        case .cut, .reconnect: isCut = event == .cut
        case .fillDisk, .crowdDisk, .freeDisk: isFull = event != .freeDisk
        }
    }
}
