internal import CoveyModel
internal import CoveyRepositories
internal import CoveyStorage
internal import CoveySystem
internal import FoundationEssentials

/// Decides where the host directories of a backup go, and writes them. No path of a manifest is used unless the caller
/// has named or accepted it, and then with the caller's permissions.
struct RestoredDirectories: Sendable {
    /// A directory's data in a backup.
    struct Source: Hashable, Sendable {
        var directory: BackupDirectory
        var part: BackupID
        /// Its position in the part's archive.
        var index: Int
        var node: NodeID?
        /// The VM or service that it was backed up with.
        var owner: String = ""
        /// Whether it is from an earlier backup, since the chosen one lacks something.
        var isEarlier: Bool = false
    }

    /// A VM or a service's template, as the backup has it.
    struct Member: Sendable {
        var machine: VirtualMachine
        var node: NodeID?
        /// What an earlier attempt has made of it.
        var created: MachineSpec?
    }

    struct Write: Hashable, Sendable {
        /// Nil makes an empty directory of a drill.
        var source: Source?
        var target: String
        var replaces: Bool = false
    }

    /// How the restore was asked for.
    struct Request: Sendable {
        var options: RestoreOptions = RestoreOptions()
        /// The name of a copy.
        var copy: String?
        var keepsExisting: Bool = false
        var replaces: Bool = false
        var starts: Bool = true
        /// Whether a directory without data is dropped, instead of being asked for.
        var isLenient: Bool = false
        /// The targets that an earlier attempt has written.
        var done: [String] = []
        var drill: DrillSite?
        /// The directories that stay in use on this node, each with what uses it.
        var used: [String: String] = [:]
        /// Where the backup is. No directory is written to it.
        var store: BackupLocation?
    }

    /// One host path of one node, and those that mount it.
    private struct Mount {
        var path: String
        var node: NodeID?
        var share: SharedFolder
        var users: [Member]
        var source: Source?

        var isPrivate: Bool { share.holdsData || source != nil }
    }

    /// Each after those that it is in.
    private(set) var writes: [Write] = []
    /// See ``RestoreTerms/places``.
    private(set) var places: [String: [String: String]] = [:]
    /// What the caller has yet to accept.
    private(set) var proposals: [DirectoryProposal] = []
    private(set) var problems: [CoveyError] = []
    private(set) var notes: [String] = []
    /// The permissions that a drill mounts a directory of the host with, by its path.
    private var borrowed: [String: HostRights] = [:]
    /// What has or gets data from the backup, with the writes that are done.
    private var filled: [Write] = []
    /// The mounted places that come with a written one, by its target.
    private var inner: [String: [String]] = [:]
    private var moves: RestoreOptions = RestoreOptions()
    private let request: Request
    private let gateway: any BackupGateway

    /// - Parameter sources: The first one of a path counts.
    init(of members: [Member], from sources: [Source], _ request: Request, gateway: any BackupGateway) async throws {
        self.request = request
        self.gateway = gateway
        let mounts: [Mount] = Self.mounts(of: members, sources)
        for mount in mounts {
            guard let target = try await plan(mount, among: mounts) else { continue }
            for user in mount.users { places[user.machine.metadata.name, default: [:]][mount.path] = target }
            if target != mount.path, mount.path != "/" { moves.directories[mount.path] = target }
        }
    }

    /// Where a path of the original is now.
    func place(of path: String) -> String {
        path.hasPrefix("/") ? moves.replacement(for: path) ?? request.options.replacement(for: path) ?? path : path
    }

    /// Gives the shares of a drill's VM the permissions that they were found with.
    func authorize(_ spec: inout MachineSpec) {
        for (index, share) in spec.shares.enumerated() {
            guard let rights = borrowed[share.hostPath] else { continue }
            spec.shares[index].uid = rights.uid
            spec.shares[index].gid = rights.gid
            spec.shares[index].groups = rights.groups
        }
    }

    /// The labels of a restored volume. One that stands for a directory follows that, and becomes the caller's.
    func labels(ofVolume old: [String: String]) throws -> [String: String] {
        guard old[Volume.binderLabel] != nil else { return old }
        var labels: [String: String] = old
        labels[Volume.binderLabel] = HostRights.ofCaller.map { "\($0.uid)" }
        guard var options = old.bindOptions, let path = options["device"]?.plainPath else { return labels }
        // Nobody has accepted a directory that no member mounts.
        if !places.values.contains(where: { $0[path] != nil }) { labels[Volume.binderLabel] = nil }
        guard place(of: path) != path else { return labels }
        options["device"] = place(of: path)
        labels[Volume.optionsLabel] = String(decoding: try JSONEncoder().encode(options), as: UTF8.self)
        return labels
    }

    /// Unpacks a downloaded directory. Returns a note if something was in its place, or did not come back.
    ///
    /// - Parameter undo: Gets what puts the place back as it was.
    func carryOut(_ write: Write, from spool: SpoolToken?, undo: UndoList? = nil) async throws -> String? {
        guard let source = write.source, let spool else {
            try await gateway.makeDrillDirectory(write.target)
            return nil
        }
        do {
            let place: SharedFolder = try asCaller(write.target, bind: source.directory.bind)
            // The directories of a drill are removed with its site.
            let before: DirectoryState? =
                if undo != nil, request.drill == nil { try await gateway.examineDirectory(place) } else { nil }
            if let before, before.content == .missing {
                // A failure leaves the parents that it has created. What is at the place by then is not from here.
                undo?.add { [gateway] in
                    guard try await gateway.examineDirectory(place).content == .missing else { return }
                    try await gateway.undoUnpack(at: place, to: before, aside: nil)
                }
            }
            let unpacked: UnpackedDirectory = try await gateway.unpackDirectory(
                source.index, in: spool, at: place, isFile: source.directory.isFile, replaces: write.replaces)
            if let before {
                undo?.add { [gateway] in try await gateway.undoUnpack(at: place, to: before, aside: unpacked.aside) }
            }
            try await checkInner(of: write.target)
            return unpacked.note(at: write.target)
        } catch let error as CoveyError { throw error.with(context: "directory \(write.target) was not restored") }
    }

    /// A link that the store has put into a directory must not lead a mount out of what the caller has accepted.
    private func checkInner(of target: String) async throws {
        guard let places = inner[target] else { return }
        let outer: String = try await gateway.examineDirectory(asCaller(target, bind: true)).path
        for place in places {
            let real: String = try await gateway.examineDirectory(asCaller(place, bind: true)).path
            guard real.subpath(below: outer) == nil else { continue }
            throw CoveyError(
                .denied, "a link in it leads the mount of \(place) out of it, to \(real)",
                remedy: "remove \(target) if it is left, and repeat the restore with a --dir OLD=NEW for that mount")
        }
    }

    private static func mounts(of members: [Member], _ sources: [Source]) -> [Mount] {
        var mounts: [Mount] = []
        for member in members {
            for share in member.machine.spec.shares {
                let path: String = share.plainHostPath
                if let index = mounts.firstIndex(where: { $0.path == path && $0.node == member.node }) {
                    mounts[index].users.append(member)
                    if share.holdsData { mounts[index].share = share }
                    continue
                }
                let own: [Source] = sources.filter { $0.directory.path == path }
                let source: Source? =
                    own.first { $0.node == member.node } ?? own.first { $0.owner == member.machine.metadata.name }
                mounts.append(Mount(path: path, node: member.node, share: share, users: [member], source: source))
            }
        }
        return mounts.enumerated().sorted {
            ($0.element.path.utf8.count, $0.offset) < ($1.element.path.utf8.count, $1.offset)
        }
        .map(\.element)
    }

    /// Returns where it is mounted; nil drops it.
    private mutating func plan(_ mount: Mount, among all: [Mount]) async throws -> String? {
        let path: String = mount.path
        let isExcluded: Bool = request.options.exclude.contains(path)
        guard HostRights.ofCaller != nil else {
            if isExcluded || mount.share.isHostSetting || mount.share.isNull || request.isLenient { return nil }
            return refuse(
                .denied, "only a user of the host can restore the directory \(path)",
                "run the restore on the host itself, or add --exclude \(path)")
        }
        if SharedFolder(hostPath: path, path: "").isHostSetting || path == "/dev/null" {
            return try await state(of: path)?.content == .missing ? nil : path
        }
        var given: String? = request.options.replacement(for: path)
        if let created = mount.users.first(where: { $0.created != nil }) {
            let old: SharedFolder? = created.machine.spec.shares.first { $0.plainHostPath == path }
            guard let own = created.created?.shares.first(where: { $0.path == old?.path }) else { return nil }
            guard given ?? own.hostPath == own.hostPath else {
                return refuse(
                    .conflict, "the unfinished restore has \(path) at \(own.hostPath)",
                    "repeat it with the same --dir, or remove the stack first")
            }
            given = own.hostPath
        }
        if request.drill != nil, mount.isPrivate { given = nil }
        let target: String = given ?? proposedPlace(of: mount, among: all)
        if request.copy != nil, request.drill == nil, mount.isPrivate {
            let own: SharedFolder = SharedFolder(hostPath: await real(target), path: "")
            for other in all where other.share.holdsData {
                let original: String = await real(other.path)
                guard other.share.overlaps(target) || own.overlaps(original) else { continue }
                return refuse(
                    .invalid, "the copy would write to the original's directory \(other.path)",
                    "give it another: --dir \(path)=NEW")
            }
        }
        let outer: Write? = filled.last { write in
            write.source.flatMap { path.subpath(below: $0.directory.path) }.map { write.target + $0 } == target
        }
        let isOmitted: Bool = outer?.source?.directory.omitted.contains { path.subpath(below: $0) != nil } == true
        if let outer {
            inner[outer.target, default: []].append(target)
            guard !isExcluded || isOmitted else {
                return refuse(.invalid, "\(path) is a part of a directory that is restored", "exclude that too")
            }
            let isNewer: Bool = outer.source?.isEarlier == true && mount.source?.isEarlier == false
            guard let source = mount.source, !isExcluded, isOmitted || isNewer else { return target }
            return try await plan(
                Write(source: source, target: target, replaces: !isOmitted), isNamed: true, isInNew: true)
        }
        if let source = mount.source, !isExcluded {
            return try await plan(Write(source: source, target: target), isNamed: given != nil, isInNew: false)
        }
        return try await planWithoutData(mount, at: target, isNamed: given != nil, isExcluded: isExcluded)
    }

    private func proposedPlace(of mount: Mount, among all: [Mount]) -> String {
        // A drill mounts as root, so none of its places may be inside another, where a guest could put a link.
        if let drill = request.drill {
            let number: Int = all.prefix { $0.path != mount.path || $0.node != mount.node }.count
            return mount.isPrivate ? "\(drill.folder)/\(number)" : mount.path
        }
        let outermost: (offset: Int, element: Mount)? = all.enumerated().first {
            $0.element.isPrivate && $0.element.node == mount.node && mount.path.subpath(below: $0.element.path) != nil
                && ($0.element.source != nil || $0.element.path == mount.path)
        }
        guard let (number, outer) = outermost, let rest = mount.path.subpath(below: outer.path) else {
            return mount.path
        }
        // Two nodes may have different data under one path.
        let isSecond: Bool = all.prefix(number).contains { $0.isPrivate && $0.path == outer.path }
        let suffixes: [String?] = [request.copy, isSecond ? outer.users.first?.machine.metadata.name : nil]
        return ([outer.path] + suffixes.compactMap(\.self)).joined(separator: ".") + rest
    }

    private mutating func plan(_ wanted: Write, isNamed: Bool, isInNew: Bool) async throws -> String? {
        guard let directory = wanted.source?.directory else { return nil }
        var write: Write = wanted
        if let first = filled.first(where: { $0.target == write.target })?.source?.directory.path {
            guard first == directory.path else {
                return refuse(.invalid, "\(first) and \(directory.path) would get one place", "give each its own")
            }
            write.target += ".\(write.source?.part.tail(8) ?? "")"
        }
        let target: String = write.target
        if request.done.contains(target) {
            filled.append(write)
            return target
        }
        if !isInNew, request.drill == nil {
            guard let state = try await state(of: target) else { return nil }
            let isFree: Bool = state.isFree(forFile: directory.isFile)
            write.replaces = !isFree && request.replaces && isNamed
            if !isFree, !write.replaces {
                guard request.keepsExisting else { return refuseOccupied(target, for: directory.path) }
                notes.append("directory \(target) exists, and stays as it is")
                propose(directory.path, at: target, isWritten: false, unless: isNamed)
                return target
            }
            guard write.replaces ? state.isMovable : state.isWritable else {
                return refuse(
                    .denied, "you cannot \(write.replaces ? "rename" : "create") \(target)",
                    "choose another place: --dir \(directory.path)=NEW")
            }
            guard try await hasRoom(for: write, at: state.path) else { return nil }
        }
        writes.append(write)
        filled.append(write)
        guard request.drill == nil else { return target }
        notes.append("directory \(target) gets the data" + (target == directory.path ? "" : " of \(directory.path)"))
        if !directory.omitted.isEmpty {
            notes.append("the backup of \(directory.path) left out \(directory.omitted.abridged)")
        }
        propose(directory.path, at: target, isWritten: true, unless: isNamed)
        return target
    }

    /// Whether its file system has the space, and nothing else needs the place.
    private mutating func hasRoom(for write: Write, at place: String) async throws -> Bool {
        guard let directory = write.source?.directory else { return true }
        let elsewhere: String = "choose another place: --dir \(directory.path)=NEW"
        if case .directory(let path)? = request.store {
            let store: String = await real(path)
            if place.subpath(below: store) != nil || store.subpath(below: place) != nil {
                _ = refuse(.invalid, "\(write.target) overlaps the backup store", elsewhere)
                return false
            }
        }
        for (path, user) in request.used.sorted(by: { $0.key < $1.key })
        where await real(path).subpath(below: place) != nil {
            _ = refuse(.conflict, "\(user) uses \(path), which the restore would replace", "stop that, or \(elsewhere)")
            return false
        }
        let free: ByteCount = try await gateway.room(at: place)
        guard free < directory.size else { return true }
        _ = refuse(
            .exhausted, "\(write.target) needs \(directory.size.rounded), and has \(free.rounded) free",
            "free space, or \(elsewhere)")
        return false
    }

    /// A path without symbolic links, as far as the caller can see it.
    private func real(_ path: String) async -> String {
        guard let place = try? asCaller(path, bind: true) else { return path }
        return await gateway.realPath(of: place)
    }

    private mutating func planWithoutData(_ mount: Mount, at target: String, isNamed: Bool, isExcluded: Bool)
        async throws -> String?
    {
        let path: String = mount.path
        if let drill = request.drill {
            if mount.isPrivate {
                writes.append(Write(target: target))
                return target
            }
            if !isNamed, let rights = drill.mounted[path] {
                borrowed[target] = rights
                return target
            }
            guard let rights = drill.caller else {
                if request.isLenient { return nil }
                return refuse(
                    .notFound, "the backup lacks the read-only directory \(path), which no VM mounts on this node",
                    "back it up too, with --include \(path)")
            }
            borrowed[target] = rights
        } else if request.copy != nil, mount.isPrivate, !isNamed {
            if isExcluded || request.isLenient { return nil }
            return refuse(
                .notFound, "the backup has no data of directory \(path)",
                "give the copy one with --dir \(path)=NEW, or add --exclude \(path)")
        }
        let isAccepted: Bool = isNamed || isExcluded || request.options.acceptsDirectories
        if request.isLenient, !isAccepted { return nil }
        guard let state = try await state(of: target) else { return nil }
        if state.content == .missing, !filled.contains(where: { target.subpath(below: $0.target) != nil }) {
            if isExcluded || request.isLenient && !isNamed { return nil }
            let text: String = "directory \(target) does not exist, and the backup has no data of it"
            guard !request.starts else {
                return refuse(.notFound, text, "create it, or add --dir \(path)=NEW or --exclude \(path)")
            }
            notes.append(text)
        } else {
            notes.append("directory \(target) is mounted as it is on this host")
        }
        propose(path, at: target, isWritten: false, unless: isAccepted)
        return target
    }

    private mutating func propose(_ path: String, at target: String, isWritten: Bool, unless isAccepted: Bool) {
        guard !isAccepted, !request.options.acceptsDirectories else { return }
        proposals.append(DirectoryProposal(path: path, target: target, isWritten: isWritten))
    }

    private mutating func refuseOccupied(_ target: String, for path: String) -> String? {
        refuse(
            .conflict, "\(target) exists, and is not empty",
            request.replaces
                ? "replace it with --dir \(path)=\(target), or keep its present data with --exclude \(path)"
                : "choose another place with --dir \(path)=NEW, or keep its present data with --exclude \(path)")
    }

    private mutating func refuse(_ code: ErrorCode, _ message: String, _ remedy: String) -> String? {
        problems.append(CoveyError(code, message, remedy: remedy))
        return nil
    }

    /// Nil if that is a problem.
    private mutating func state(of path: String) async throws -> DirectoryState? {
        do {
            return try await gateway.examineDirectory(asCaller(path, bind: true))
        } catch let error as CoveyError where error.code != .cancelled {
            problems.append(error)
            return nil
        }
    }

    private func asCaller(_ path: String, bind: Bool) throws(CoveyError) -> SharedFolder {
        guard let rights = borrowed[path] ?? HostRights.ofCaller else {
            throw CoveyError(.denied, "only a user of the host can restore a directory")
        }
        var place: SharedFolder = SharedFolder(
            hostPath: path, path: "", uid: rights.uid, gid: rights.gid, groups: rights.groups)
        place.bind = bind
        return place
    }
}
