internal import CoveyArchive
internal import CoveyClient
internal import CoveyModel
internal import CoveySystem
internal import Glibc
internal import Synchronization

/// Fetches what a machine has into scratch repositories. Nothing of the user's repository is changed by it.
struct MachineReading: Sendable {
    let shell: GuestShell
    /// The folder in the machine.
    let folder: String
    let scratch: ScratchFolder
    /// The bytes that may come.
    let most: ByteCount
    private let pool = BlockingPool("covey-workspace")

    init(shell: GuestShell, folder: String, scratch: ScratchFolder, most: ByteCount) {
        self.shell = shell
        self.folder = folder
        self.scratch = scratch
        self.most = most
    }

    /// What the machine has of each repository. One that it has no more is left out: its files are then in its
    /// parent's work, or in ``MachineState/inner``.
    ///
    /// Errors: ``ErrorCode/notFound`` where the folder is not there; ``ErrorCode/exhausted`` where more comes than may.
    func read(_ parts: [WorkspacePart], note: @Sendable (String) -> Void) async throws -> [PartWork] {
        guard let top = parts.first, let own = try await GuestFolder(folder, shell: shell) else {
            throw CoveyError(
                .notFound, "directory \(folder) does not exist in the VM",
                remedy: "to discard the workspace: covey workspace close -f")
        }
        guard own.hasGit else { return try await readFiles(parts) }
        var works = [try await read(top, 0, own.shell)]
        for (number, part) in parts.enumerated().dropFirst() {
            guard let inner = try await GuestFolder(part.folder(in: folder), shell: shell), inner.hasGit else {
                note("submodule \(GuestText.plain(part.path)) is no longer a repository in the VM")
                continue
            }
            works.append(try await read(part, number, inner.shell))
        }
        return works
    }

    // MARK: with git

    private func read(
        _ part: WorkspacePart, _ number: Int, _ shell: GuestShell
    ) async throws -> PartWork {
        let place = part.folder(in: folder)
        let told = try await shell.succeed("reading \(place)", GuestScripts.state, [place])
        let state = try MachineState(lines: told.lines)
        let known = try await part.known()
        let missing = state.commits.subtracting(known)
        if !missing.isEmpty {
            let file = "\(scratch.path)/in-\(number).bundle"
            let bundled = try await shell.run(
                GuestScripts.bundle, [place] + known.sorted().prefix(500), to: file, most: most)
            guard bundled.code == 0 else {
                throw CoveyError(.failure, "git in the VM could not bundle \(place): \(bundled.reason)")
            }
            let size = try await pool.run { try FileFacts(file).size }
            if size > 0 { try await part.scratch.take(file) }
            let came = Set(try await part.scratch.incoming().values)
            // What a branch went back to is no new commit, and comes in no bundle.
            guard try await part.scratch.has(missing.subtracting(came)) else {
                throw CoveyError(
                    .conflict, "the VM's repository changed while it was being read", remedy: "try again")
            }
        }
        return PartWork(part: part, state: state, known: known, hasGit: true)
    }

    // MARK: without git

    private func readFiles(_ parts: [WorkspacePart]) async throws -> [PartWork] {
        let tree = "\(scratch.path)/tree"
        try await pool.run { try makeFolder(tree) }
        try await fetch(to: tree)
        var works: [PartWork] = []
        // Inner repositories first: each leaves an empty folder, which its parent takes for one that is not there.
        for (number, part) in parts.enumerated().reversed() {
            let own = part.path.isEmpty ? tree : "\(scratch.path)/tree-\(number)"
            if !part.path.isEmpty {
                let path = part.path
                guard try await pool.run({ try MachineReading.takeOut(path, of: tree, to: own) }) else { continue }
            }
            works.append(try await work(part, own))
        }
        return works.reversed()
    }

    /// Moves a folder out of a tree and leaves an empty one. Returns false where there is none: no step of the way may be
    /// a link, since the tree is a stranger's.
    private static func takeOut(_ path: String, of tree: String, to place: String) throws -> Bool {
        var inner = tree
        for name in path.split(separator: "/") {
            inner += "/\(name)"
            guard fileExists(inner), try FileFacts(inner).kind == .folder else { return false }
        }
        try check("rename", inner) { rename(inner, place) }
        try makeFolder(inner)
        return true
    }

    private func work(_ part: WorkspacePart, _ tree: String) async throws -> PartWork {
        let known = try await part.known()
        let last = try await part.checkout.commit(part.names.head)
        let now = try await part.scratch.tree(ofFolder: tree, base: part.opened)
        if try await part.scratch.tree(of: last ?? part.opened) == now {
            return PartWork(
                part: part, state: MachineState(head: last ?? part.base), known: known, hasGit: false)
        }
        let commit = try await part.scratch.commit(
            now, parent: last ?? part.base, message: "Work in the machine \(part.names.name)", by: .user)
        return PartWork(part: part, state: MachineState(head: commit), known: known, hasGit: false)
    }

    /// Fetches the machine's files. Repositories in them are left out: none of their settings is ever read here.
    private func fetch(to tree: String) async throws {
        let pipe = try ArchivePipe()
        let most = most
        async let unpacked: CoveyError? = pool.run {
            defer { pipe.thread.close() }
            let unpacker = Unpacker(Unpacker.Options(isPlainArchive: true), from: pipe.thread.raw)
            unpacker.onEntry = { entry, components in
                if components.contains(where: MachineReading.isRepository) { return false }
                guard entry.size <= most.bytes else { throw MachineReading.tooMuch(most) }
                switch entry.kind {
                case .folder:
                    entry.mode |= 0o700
                    return true
                case .file:
                    entry.mode |= 0o600
                    return true
                case .link, .hardLink: return true
                // No repository keeps them.
                case .pipe, .characters, .blocks: return false
                }
            }
            do {
                try unpacker.unpack(to: tree)
                return nil
            } catch {
                return CoveyError.wrapping(error)
            }
        }
        var fetched: CoveyError?
        let counted = Counter()
        do {
            try await shell.client.streams.pack(shell.machine, PackWish(path: "\(folder)/.")) { piece in
                guard case .bytes(let bytes) = piece else { return }
                guard counted.add(bytes.count) <= most.bytes else { throw MachineReading.tooMuch(most) }
                try await pipe.stream.write(bytes)
            }
        } catch { fetched = CoveyError.wrapping(error) }
        pipe.stream.shutdown()
        let local = try await unpacked
        if let local, local.code != .unavailable { throw local }
        if let fetched { throw fetched }
        if let local { throw local }
    }

    /// Whether a name is `.git`, as git sees it on any file system.
    private static func isRepository(_ name: [UInt8]) -> Bool {
        name.count == 4 && String(decoding: name, as: UTF8.self).lowercased() == ".git"
    }

    private static func tooMuch(_ most: ByteCount) -> CoveyError {
        CoveyError(
            .exhausted, "the VM's directory is larger than \(most)",
            remedy: "raise --max-size, or delete unneeded files in the VM")
    }
}

extension MachineReading {
    /// Counts bytes.
    private final class Counter: Sendable {
        private let count = Atomic<Int64>(0)
        func add(_ bytes: Int) -> Int64 { count.add(Int64(bytes), ordering: .relaxed).newValue }
    }
}
