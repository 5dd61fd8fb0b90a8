internal import CoveyModel
internal import CoveySystem

/// A bare repository of ours that sees the objects of a checkout's, and holds what is on its way between it and a machine.
///
/// Nothing is written into the user's repository by it. It has no hooks, and of settings only its own: what a guest sends
/// meets no program that the user configured. Names have the highest rank in its attributes that turn off all filters and
/// line-end conversions, so that files are in it byte by byte.
struct ScratchRepository: Sendable {
    /// What is taken along of a history that is larger than ``SendLimits``.
    struct SendLimits: Hashable, Sendable {
        /// Commits that are taken along whole.
        static let commits = 1000
        /// Bytes of packs with which history is taken along whole.
        static let bytes = ByteCount.mebibytes(64)
        /// The depth of a larger one.
        static let depth = 50
    }

    /// A bundle for a machine, and where its history ends.
    struct Bundle: Sendable {
        /// The bundle's file.
        let file: String
        /// The commits whose parents are not in it; empty where it is whole.
        let shallow: [UInt8]
    }

    let checkout: Checkout
    /// The repository.
    let path: String
    private let folder: String
    private var git: GitProgram { checkout.git }

    /// Makes one in a folder that is there.
    init(of checkout: Checkout, in folder: String) async throws {
        self.checkout = checkout
        self.folder = folder
        path = "\(folder)/git"
        try await checkout.git.succeed(
            "creating a temporary repository",
            ["init", "--quiet", "--bare", "--template=", "--object-format=\(checkout.format)", path], in: folder,
            settings: .none)
        let (path, objects, common) = (path, checkout.objects, checkout.commonFolder)
        try await BlockingPool("covey-workspace").run {
            try makeFolder("\(path)/info")
            try writeFileAtomically("\(path)/objects/info/alternates", Array("\(objects)\n".utf8))
            try writeFileAtomically(
                "\(path)/info/attributes", Array("* -text -eol -filter -ident -working-tree-encoding\n".utf8))
            if fileExists("\(common)/shallow") {
                try writeFileAtomically("\(path)/shallow", try readFile("\(common)/shallow"))
            }
            if fileExists("\(common)/info/exclude") {
                try writeFileAtomically("\(path)/info/exclude", try readFile("\(common)/info/exclude"))
            }
        }
        try await run("configuring the temporary repository", ["config", "core.logAllRefUpdates", "false"])
        if let excludes = try await checkout.pathSetting("core.excludesFile") {
            try await run("configuring the temporary repository", ["config", "core.excludesFile", excludes])
        }
    }

    /// Runs git in it, which must succeed.
    @discardableResult
    func run(
        _ doing: String, _ arguments: [String], environment: [String: String] = [:], limit: Duration = GitProgram.long
    ) async throws -> GitOutcome {
        try await git.succeed(
            doing, arguments, in: path, settings: .none, environment: environment, limit: limit)
    }

    /// Runs git in it, whatever it answers.
    func ask(_ arguments: [String], environment: [String: String] = [:]) async throws -> GitOutcome {
        try await git.run(arguments, in: path, settings: .none, environment: environment, limit: GitProgram.long)
    }

    /// What a name means in it; nil for nothing.
    func resolve(_ name: String) async throws -> String? {
        let found = try await ask(["rev-parse", "--verify", "--quiet", name])
        return found.code == 0 ? found.line : nil
    }

    /// Whether all these objects are in it or in the checkout's repository.
    func has(_ objects: Set<String>) async throws -> Bool {
        var rest = objects.sorted()[...]
        while !rest.isEmpty {
            // So many names are what git takes at once.
            let lines = rest.prefix(500).map { "\($0)\n" }.joined()
            rest = rest.dropFirst(500)
            let told = try await git.succeed(
                "looking for commits", ["cat-file", "--batch-check"], in: path, settings: .none,
                input: .bytes(Array(lines.utf8)), limit: GitProgram.long)
            if told.line.split(separator: "\n").contains(where: { $0.hasSuffix(" missing") }) { return false }
        }
        return true
    }

    /// Whether a commit holds any that others have not.
    func isNew(_ commit: String, besides known: [String]) async throws -> Bool {
        try await !run("counting commits", ["rev-list", "--max-count=1", commit, "--not"] + known).output.isEmpty
    }

    /// The tree of a commit.
    func tree(of commit: String) async throws -> String {
        try await run("reading \(commit)", ["rev-parse", "--verify", "\(commit)^{tree}"]).line
    }

    /// Whether a commit comes after another, or is it.
    func descends(_ commit: String, from ancestor: String) async throws -> Bool {
        try await ask(["merge-base", "--is-ancestor", ancestor, commit]).code == 0
    }

    /// A commit of a checkout's working tree as it is, with untracked files that are not ignored; nil where it is as its
    /// last commit. The checkout's index stays as it is, and its repository gets no objects.
    func dirty(on head: String) async throws -> String? {
        let index = "\(folder)/index"
        let own = checkout.index
        try await BlockingPool("covey-workspace").run {
            if fileExists(own) { try writeFileAtomically(index, try readFile(own, limit: 1 << 30)) }
        }
        let environment = [
            "GIT_INDEX_FILE": index, "GIT_OBJECT_DIRECTORY": "\(path)/objects",
            "GIT_ALTERNATE_OBJECT_DIRECTORIES": Self.quoted(checkout.objects),
        ]
        let quiet = [
            "-c", "advice.addEmbeddedRepo=false", "-c", "core.safecrlf=false", "-c", "core.hooksPath=/dev/null", "-c",
            "core.fsmonitor=false",
        ]
        try await git.succeed(
            "reading the working tree of \(checkout.top)", quiet + ["add", "--all"], in: checkout.top,
            environment: environment, limit: GitProgram.long)
        let tree = try await git.succeed(
            "reading the working tree of \(checkout.top)", quiet + ["write-tree"], in: checkout.top,
            environment: environment, limit: GitProgram.long
        ).line
        guard try await self.tree(of: head) != tree else { return nil }
        return try await commit(tree, parent: head, message: "What was not committed", by: .covey)
    }

    /// Who makes a commit, and when.
    enum Author: Sendable {
        /// Nobody in particular, at no time: the same tree is the same commit.
        case covey
        /// The checkout's user, now.
        case user
    }

    /// Makes a commit in it.
    func commit(_ tree: String, parent: String?, message: String, by author: Author) async throws -> String {
        var environment = [
            "GIT_AUTHOR_NAME": "covey", "GIT_AUTHOR_EMAIL": "covey@localhost", "GIT_COMMITTER_NAME": "covey",
            "GIT_COMMITTER_EMAIL": "covey@localhost",
        ]
        switch author {
        case .covey:
            environment["GIT_AUTHOR_DATE"] = "@946684800 +0000"
            environment["GIT_COMMITTER_DATE"] = "@946684800 +0000"
        case .user:
            if let name = try await checkout.setting("user.name") {
                environment["GIT_AUTHOR_NAME"] = name
                environment["GIT_COMMITTER_NAME"] = name
            }
            if let email = try await checkout.setting("user.email") {
                environment["GIT_AUTHOR_EMAIL"] = email
                environment["GIT_COMMITTER_EMAIL"] = email
            }
        }
        return try await run(
            "creating a commit", ["commit-tree", "-m", message] + (parent.map { ["-p", $0] } ?? []) + [tree],
            environment: environment
        ).line
    }

    /// A bundle of commits under reference names, for a machine that has nothing.
    ///
    /// - Parameter depth: The newest commits that go along; nil is as ``SendLimits`` says, 0 all.
    func bundle(_ commits: [(name: String, commit: String)], depth: Int?) async throws -> Bundle {
        for (name, commit) in commits { try await run("creating a ref for \(commit)", ["update-ref", name, commit]) }
        let names = commits.map(\.name)
        let file = "\(folder)/out.bundle"
        let isLong = try await isLarge(names)
        let depth = depth ?? (isLong ? SendLimits.depth : 0)
        guard depth > 0 else {
            try await run("bundling \(checkout.top)", ["bundle", "create", "--quiet", file] + names)
            return Bundle(file: file, shallow: try await shallow(path))
        }
        let short = "\(folder)/short"
        try await git.succeed(
            "creating a temporary repository",
            ["init", "--quiet", "--bare", "--template=", "--object-format=\(checkout.format)", short], in: folder,
            settings: .none)
        try await git.succeed(
            "shortening the history of \(checkout.top)",
            [
                "-c", "protocol.file.allow=always", "fetch", "--quiet", "--no-tags", "--depth=\(depth)",
                "--no-write-fetch-head", path,
            ] + names.map { "\($0):\($0)" }, in: short, settings: .none, limit: GitProgram.long)
        try await git.succeed(
            "bundling \(checkout.top)", ["bundle", "create", "--quiet", file] + names, in: short, settings: .none,
            limit: GitProgram.long)
        return Bundle(file: file, shallow: try await shallow(short))
    }

    /// A bundle of a commit as `refs/covey/pushed` for a machine that has others; nil where those have it.
    func addition(_ commit: String, besides known: [String?]) async throws -> String? {
        let file = "\(folder)/push.bundle"
        let known = known.compactMap { $0 }
        guard try await isNew(commit, besides: known) else { return nil }
        try await run("creating a ref for \(commit)", ["update-ref", "refs/covey/pushed", commit])
        try await run(
            "bundling \(checkout.top)",
            ["bundle", "create", "--quiet", file, "refs/covey/pushed", "--not"] + known)
        return file
    }

    private func isLarge(_ names: [String]) async throws -> Bool {
        let counted = try await run(
            "counting commits", ["rev-list", "--count", "--max-count=\(SendLimits.commits + 1)"] + names)
        if (Int(counted.line) ?? 0) > SendLimits.commits { return true }
        let figures = try await git.succeed("measuring \(checkout.top)", ["count-objects", "-v"], in: checkout.top)
        let kibibytes = figures.line.split(separator: "\n").first { $0.hasPrefix("size-pack: ") }
        return (kibibytes.flatMap { Int64($0.dropFirst(11)) } ?? 0) << 10 > SendLimits.bytes.bytes
    }

    private func shallow(_ repository: String) async throws -> [UInt8] {
        try await BlockingPool("covey-workspace").run {
            fileExists("\(repository)/shallow") ? try readFile("\(repository)/shallow") : []
        }
    }

    /// Writes the files of a commit into a folder, byte by byte as they are stored.
    func checkOut(_ commit: String, to tree: String) async throws {
        let environment = ["GIT_INDEX_FILE": "\(folder)/out.index", "GIT_WORK_TREE": tree, "GIT_DIR": path]
        try await run("reading \(commit)", ["read-tree", commit], environment: environment)
        try await git.succeed(
            "writing the files of \(checkout.top)",
            ["-c", "core.symlinks=true", "-c", "core.fileMode=true", "checkout-index", "--all", "--force", "--quiet"],
            in: tree, settings: .none, environment: environment, limit: GitProgram.long)
    }

    /// The tree that a folder's files make, without what the rules of the files themselves ignore and `base` has not.
    func tree(ofFolder tree: String, base: String) async throws -> String {
        let environment = ["GIT_INDEX_FILE": "\(folder)/in.index", "GIT_WORK_TREE": tree, "GIT_DIR": path]
        try await run("reading \(base)", ["read-tree", base], environment: environment)
        try await git.succeed(
            "reading the VM's files",
            ["-c", "core.symlinks=true", "-c", "core.fileMode=true", "-c", "core.fsmonitor=false", "add", "--all"],
            in: tree, settings: .none, environment: environment, limit: GitProgram.long)
        return try await run("reading the VM's files", ["write-tree"], environment: environment).line
    }

    /// Takes what a bundle from a guest holds in as `refs/incoming/…`. Errors: ``ErrorCode/invalid`` for one that is none.
    func take(_ bundle: String) async throws {
        let taken = try await ask(
            ["fetch", "--quiet", "--no-tags", "--no-write-fetch-head", bundle, "+refs/*:refs/incoming/*"])
        guard taken.code == 0 else {
            throw CoveyError(.invalid, "cannot read the git bundle from the VM: \(taken.reason)")
        }
    }

    /// What is in `refs/incoming/`, by name.
    func incoming() async throws -> [String: String] {
        let found = try await run(
            "reading the received commits", ["for-each-ref", "--format=%(objectname) %(refname)", "refs/incoming/"])
        var all: [String: String] = [:]
        for line in found.line.split(separator: "\n") {
            let parts = line.split(separator: " ", maxSplits: 1)
            if parts.count == 2 { all[String(parts[1].dropFirst("refs/incoming/".count))] = String(parts[0]) }
        }
        return all
    }

    /// A difference of two commits or trees, as a patch that git takes.
    ///
    /// - Parameters:
    ///   - prefix: What stands before each path: a submodule's, with `/` behind it.
    ///   - options: What stands in place of the patch, such as `--stat`.
    func difference(
        _ old: String, _ new: String, prefix: String = "", options: [String] = ["--binary", "--full-index"]
    ) async throws -> [UInt8] {
        try await run(
            "comparing",
            [
                "diff", "--no-color", "--no-ext-diff", "--no-textconv",
                "--src-prefix=a/\(prefix)", "--dst-prefix=b/\(prefix)",
            ] + options + [old, new, "--"]
        ).output
    }

    /// A path in `GIT_ALTERNATE_OBJECT_DIRECTORIES`, whose parts are between colons.
    private static func quoted(_ path: String) -> String {
        guard path.contains(":") || path.hasPrefix("\"") else { return path }
        let inner = path.map { $0 == "\"" || $0 == "\\" ? "\\\($0)" : String($0) }.joined()
        return "\"\(inner)\""
    }
}
