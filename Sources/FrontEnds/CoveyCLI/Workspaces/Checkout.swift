internal import CoveyModel
internal import CoveySystem
internal import Glibc

/// A checkout of the user's: a working tree and its repository.
struct Checkout: Sendable {
    /// The top of the working tree.
    let top: String
    /// What all working trees of the repository share.
    let commonFolder: String
    /// Where its objects lie.
    let objects: String
    /// The index of this working tree.
    let index: String
    /// `sha1` or `sha256`.
    let format: String
    let git: GitProgram

    /// The checkout that a folder lies in.
    ///
    /// Errors: ``ErrorCode/notFound`` for a folder that does not exist, ``ErrorCode/invalid`` where it is no checkout,
    /// ``ErrorCode/denied`` to root in another user's.
    init(_ folder: String, git: GitProgram) async throws {
        var facts: FileFacts?
        do { facts = try FileFacts(folder) } catch {}
        guard facts != nil else {
            throw CoveyError(
                .notFound, "directory \(folder) does not exist", remedy: "specify a directory in a git checkout")
        }
        let found = try await git.run(
            ["rev-parse", "--path-format=absolute", "--show-toplevel", "--git-common-dir", "--show-object-format"],
            in: folder)
        let lines = found.line.split(separator: "\n", omittingEmptySubsequences: false).map { String($0) }
        guard found.code == 0, lines.count == 3 else {
            throw CoveyError(
                .invalid, "\(folder) is not a git checkout: \(found.reason)",
                remedy: "specify a checkout (covey workspace open DIR), or create one with git init")
        }
        top = lines[0]
        commonFolder = lines[1]
        format = lines[2]
        self.git = git
        let paths = try await git.succeed(
            "inspecting \(top)",
            ["rev-parse", "--path-format=absolute", "--git-path", "objects", "--git-path", "index"], in: top)
        let parts = paths.line.split(separator: "\n", omittingEmptySubsequences: false).map { String($0) }
        guard parts.count == 2 else {
            throw CoveyError(.unsupported, "\(top): paths with newlines are not supported")
        }
        objects = parts[0]
        index = parts[1]
        try Checkout.check(owner: try FileFacts(commonFolder).user, of: top, for: geteuid())
    }

    /// By `sudo` git works in another user's repository, and what root writes there its owner cannot write beside.
    static func check(owner: UInt32, of top: String, for user: UInt32) throws(CoveyError) {
        guard user == 0, owner != 0 else { return }
        throw CoveyError(
            .denied, "\(top) belongs to another user, and files created by root would break the repository",
            remedy: "run covey as that user; the daemon setting socket.group grants access to a group")
    }

    /// The commit that is checked out; nil where there is none yet.
    func head() async throws -> String? { try await commit("HEAD") }

    /// The commit that a name means; nil for none.
    func commit(_ name: String) async throws -> String? {
        let found = try await git.run(["rev-parse", "--verify", "--quiet", "\(name)^{commit}"], in: top)
        return found.code == 0 ? found.line : nil
    }

    /// The branch that is checked out; nil for none.
    func branch() async throws -> String? {
        let found = try await git.run(["symbolic-ref", "--quiet", "--short", "HEAD"], in: top)
        return found.code == 0 && !found.line.isEmpty ? found.line : nil
    }

    /// A setting of git's; nil where it is not set.
    func setting(_ name: String) async throws -> String? {
        let found = try await git.run(["config", "--get", name], in: top)
        return found.code == 0 && !found.line.isEmpty ? found.line : nil
    }

    /// A path that git's setting names, with `~` resolved.
    func pathSetting(_ name: String) async throws -> String? {
        let found = try await git.run(["config", "--type=path", "--get", name], in: top)
        return found.code == 0 && !found.line.isEmpty ? found.line : nil
    }

    /// The references below a name, without it, and what each is.
    func references(below prefix: String) async throws -> [String: String] {
        let found = try await git.succeed(
            "reading the references of \(top)",
            ["for-each-ref", "--format=%(objectname) %(refname)", "\(prefix)/"], in: top)
        var all: [String: String] = [:]
        for line in found.line.split(separator: "\n") {
            let parts = line.split(separator: " ", maxSplits: 1)
            guard parts.count == 2, parts[1].hasPrefix("\(prefix)/") else { continue }
            all[String(parts[1].dropFirst(prefix.utf8.count + 1))] = String(parts[0])
        }
        return all
    }

    /// Whether a branch, here or of a remote, has a commit.
    func isOnBranch(_ commit: String) async throws -> Bool {
        let found = try await git.run(
            ["for-each-ref", "--count=1", "--contains", commit, "refs/heads", "refs/remotes"], in: top)
        return found.code == 0 && !found.line.isEmpty
    }

    /// Whether the user's own references hold what was pulled under a name, such as `heads/fix` or `tags/v1`.
    func holds(_ object: String, pulledAs name: String) async throws -> Bool {
        if name.hasPrefix("tags/") {
            let found: GitOutcome = try await git.run(["show-ref", "--verify", "--hash", "refs/\(name)"], in: top)
            return found.code == 0 && found.line == object
        }
        // A branch holds the commit of a tag object, and never the object.
        let peeled: String? = try await commit(object)
        guard peeled == object else { return false }
        return try await isOnBranch(object)
    }

    /// Sets a reference of ours, with a log of what it was. No hooks run.
    func set(_ reference: String, _ value: String) async throws {
        try await git.succeed(
            "writing \(reference)",
            ["-c", "core.hooksPath=/dev/null", "update-ref", "--create-reflog", "-m", "covey", reference, value],
            in: top)
    }

    /// Removes a reference of ours; one that is not there is no error.
    func remove(_ reference: String) async throws {
        try await git.succeed(
            "removing \(reference)", ["-c", "core.hooksPath=/dev/null", "update-ref", "-d", reference], in: top)
    }

    /// The submodules of a commit that are checked out here, with paths from the top and the commit that it names.
    /// `git` is asked in `repository`, which knows the commit.
    func submodules(
        of commit: String, in repository: String, settings: GitProgram.Settings
    ) async throws -> [(path: String, commit: String)] {
        let listed = try await git.succeed(
            "reading the tree of \(top)", ["ls-tree", "-r", "-z", "--full-tree", commit], in: repository,
            settings: settings, limit: GitProgram.long)
        return Checkout.links(listed.output)
    }

    /// The submodules in what `git ls-tree -r -z` says; one whose path is no UTF-8 is left out.
    static func links(_ listed: [UInt8]) -> [(path: String, commit: String)] {
        listed.split(separator: 0).compactMap { entry in
            guard entry.starts(with: "160000 commit ".utf8), let tab = entry.firstIndex(of: UInt8(ascii: "\t")),
                let path = String(validating: entry[entry.index(after: tab)...], as: UTF8.self)
            else { return nil }
            let commit = entry[entry.index(entry.startIndex, offsetBy: 14)..<tab]
            return (path, String(decoding: commit, as: UTF8.self))
        }
    }
}
