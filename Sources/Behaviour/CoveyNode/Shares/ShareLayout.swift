internal import CoveyGuestProtocol
internal import CoveyModel
internal import CoveySystem
internal import CoveyVMM

/// How a run's shares reach its guest.
///
/// Locks and mappings belong to the file system of one server. So within a kernel, each file of a bind mount is reached
/// through the same server, whichever directory a member has mounted.
struct ShareLayout: Hashable, Codable, Sendable {
    /// A virtiofsd.
    struct Server: Hashable, Codable, Sendable {
        /// What it serves, with its tag in the guest.
        var folder: SharedFolder
        /// The share that it was started for.
        var index: Int
        var process: String
        /// See ``ShareSource``; nil if it was not found.
        var realPath: String?
        var identity: [UInt64]?

        var tag: String { folder.tag }
    }

    struct Mount: Hashable, Codable, Sendable {
        enum Kind: String, Codable, Sendable { case served, copy, null }

        var kind: Kind
        var tag: String
        var subpath = ""
        /// The share as this mount shows it.
        var folder: SharedFolder
        /// The server's process; nil without one.
        var process: String?

        /// Where the server has ``SharedFolder/hostPath``.
        var hostSubpath: String { String(Substring(subpath.utf8.dropLast(folder.subpath?.utf8.count ?? 0))) }
    }

    /// The servers that the run starts.
    var servers: [Server] = []
    var mounts: [Mount] = []

    init() {}

    /// Every share is a small file that the guest keeps a copy of.
    init(copying shares: [SharedFolder]) {
        mounts = shares.map { Mount(kind: $0.isNull ? .null : .copy, tag: $0.tag, folder: $0) }
    }

    /// - Parameters:
    ///   - sources: What each share leads to.
    ///   - present: The servers of the kernel that the run joins; nil if it boots one.
    ///   - writable: Real paths that are served for writing, even if this run only reads them.
    init(
        _ machine: VirtualMachine, run generation: Int64, sources: [ShareSource?], present: [Server]? = nil,
        writable: Set<String> = []
    ) {
        let id = machine.metadata.id
        let shares = zip(machine.spec.shares, sources).enumerated().map { (index: $0, folder: $1.0, source: $1.1) }
        // Writable parents first, so that the others can use their servers.
        let ordered = shares.sorted {
            ($0.folder.readOnly ? 1 : 0, $0.source?.path.utf8.count ?? 0) < (
                $1.folder.readOnly ? 1 : 0, $1.source?.path.utf8.count ?? 0
            )
        }
        for (index, folder, source) in ordered {
            if folder.isNull {
                mounts.append(Mount(kind: .null, tag: folder.tag, folder: folder))
                continue
            }
            var server = Server(
                folder: folder, index: index, process: "\(SharePlan.processes(of: id, run: generation))\(index)",
                realPath: source?.path, identity: source?.identity)
            if present != nil { server.folder.tag = "s\(id.tail(10))-\(generation)-\(index)" }
            if let source, writable.contains(source.path) { server.folder.readOnly = false }
            let usable = ((present ?? []) + servers).filter {
                folder.bind && $0.folder.bind && $0.folder.uid == folder.uid
            }
            let part = folder.subpath ?? ""
            if let (cover, subpath) = Self.cover(of: server, among: usable) {
                mounts.append(Mount(cover, subpath: subpath + part, folder: folder))
            } else {
                servers.append(server)
                mounts.append(Mount(server, subpath: part, folder: folder))
            }
            if let source { addMounts(within: folder, at: source.path + part, of: usable, machine.spec) }
        }
        servers.sort { $0.index < $1.index }
    }

    /// The innermost server that has a share, and writable if one is.
    private static func cover(of wanted: Server, among servers: [Server]) -> (Server, subpath: String)? {
        let covers = servers.compactMap { server -> (Server, subpath: String)? in
            guard wanted.folder.readOnly || !server.folder.readOnly, let root = server.realPath else { return nil }
            return wanted.realPath?.subpath(below: root).map { (server, $0) }
        }
        return covers.min {
            ($0.0.folder.readOnly ? 1 : 0, $0.subpath.count) < ($1.0.folder.readOnly ? 1 : 0, $1.subpath.count)
        }
    }

    /// Mounts the parts of a share that are written through other servers, unless the VM has covered them.
    private mutating func addMounts(
        within folder: SharedFolder, at real: String, of servers: [Server], _ spec: MachineSpec
    ) {
        for server in servers where !server.folder.readOnly {
            if let part = Self.part(of: folder, at: real, through: server, spec) { mounts.append(part) }
        }
    }

    /// The mount of what a server has below a share; nil if it has nothing there, or the VM has covered that.
    private static func part(of folder: SharedFolder, at real: String, through server: Server, _ spec: MachineSpec)
        -> Mount?
    {
        guard let subpath = server.realPath?.subpath(below: real), !subpath.isEmpty else { return nil }
        var own: [String] = spec.declaredVolumes.flatMap(spec.views).map(\.path) + spec.shares.map(\.path)
        own += spec.runtime?.tmpfs.map(\.path) ?? []
        let inner = own.filter { $0.subpath(below: folder.path)?.isEmpty == false }
        var part = folder
        part.hostPath = real + subpath
        part.subpath = nil
        part.path = folder.path + subpath
        return inner.contains { part.path.subpath(below: $0) != nil } ? nil : Mount(server, subpath: "", folder: part)
    }

    /// What a run must mount again to reach the files that it reads through a writer's new server.
    ///
    /// - Parameter present: The servers of its kernel.
    func remounts(through server: Server, among present: [Server], _ spec: MachineSpec) -> ShareLayout {
        var layout = ShareLayout()
        for mount in mounts where mount.folder.bind && server.folder.bind && mount.folder.uid == server.folder.uid {
            guard let old = present.first(where: { $0.tag == mount.tag && $0.folder.readOnly }),
                let real = old.realPath.map({ $0 + mount.subpath }), let root = server.realPath
            else { continue }
            if let subpath = real.subpath(below: root) {
                layout.mounts.append(Mount(server, subpath: subpath, folder: mount.folder))
            } else if let part = Self.part(of: mount.folder, at: real, through: server, spec) {
                layout.mounts.append(part)
            }
        }
        return layout
    }

    var guestMounts: [GuestMount] {
        mounts.map { mount in
            let content: GuestMount.Content =
                switch mount.kind {
                case .served: .share
                case .copy: .copy
                case .null: .null
                }
            var guest = GuestMount(
                serial: mount.tag, path: mount.folder.path, content: content, readOnly: mount.folder.readOnly)
            guest.subpath = mount.subpath
            return guest
        }
    }
}

extension ShareLayout.Mount {
    fileprivate init(_ server: ShareLayout.Server, subpath: String, folder: SharedFolder) {
        self.init(
            kind: .served, tag: server.tag, subpath: subpath, folder: folder, process: server.process)
    }
}
