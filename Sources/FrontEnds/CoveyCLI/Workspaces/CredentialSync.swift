internal import CoveyArchive
internal import CoveyClient
internal import CoveyConfiguration
internal import CoveyModel
internal import CoveySystem
internal import Glibc
internal import Synchronization

/// A credential's file: where it is here, and in the machine.
struct CredentialFile: Hashable, Sendable {
    /// Its path here.
    let source: String
    /// Its path in the machine; one that begins with `~/` is in the home of who runs programs there, whose it is.
    let target: String
    /// Its mode in the machine.
    let mode: UInt32
    /// Whether it is an error that it is not here.
    let isRequired: Bool
}

/// Which files a name in the configuration means.
enum KnownCredentials {
    /// Names and their files below the home, the same here and there.
    static let files: [String: [String]] = [
        "aws": [".aws/config", ".aws/credentials"],
        "azure": [".azure/azureProfile.json", ".azure/msal_token_cache.json"],
        "cargo": [".cargo/credentials.toml"],
        "claude": [".claude/.credentials.json"],
        "codex": [".codex/auth.json"],
        "gcloud": [".config/gcloud/application_default_credentials.json"],
        "gemini": [".gemini/oauth_creds.json"],
        "gh": [".config/gh/hosts.yml"],
        "git": [".git-credentials"],
        "kube": [".kube/config"],
        "npm": [".npmrc"],
        "pypi": [".pypirc"],
        "registries": [".docker/config.json", ".config/containers/auth.json"],
    ]

    /// Whether a file is a login whose refresh token can be used only once, so that one copy signs the other out.
    static func rotates(_ path: String, content: [UInt8]) -> Bool {
        ["claude", "codex"].flatMap { files[$0] ?? [] }.contains { path.hasSuffix("/" + $0) }
            && ["refreshToken", "refresh_token"].contains { content.contains(Array($0.utf8)) }
    }

    /// The files that the configuration lists.
    ///
    /// - Parameter home: The home here.
    /// - Throws: ``ErrorCode/invalid`` for a name that is not known.
    static func resolve(_ wishes: [CredentialWish], home: String) throws(CoveyError) -> [CredentialFile] {
        var found: [CredentialFile] = []
        for wish in wishes {
            switch wish {
            case .named(let name):
                guard let files = files[name] else {
                    throw CoveyError(
                        .invalid, "unknown credentials \(name)",
                        remedy: "use one of \(KnownCredentials.files.keys.sorted().joined(separator: ", ")), or "
                            + "list a file with from: and to:")
                }
                found += files.map {
                    CredentialFile(source: "\(home)/\($0)", target: "~/\($0)", mode: 0o600, isRequired: false)
                }
            case .file(let from, let to, let mode):
                let source = from.hasPrefix("~/") ? home + from.dropFirst() : from
                guard source.hasPrefix("/"), to.hasPrefix("/") || to.hasPrefix("~/"), !to.hasSuffix("/") else {
                    throw CoveyError(
                        .invalid, "\(from): \(to) are not valid file paths", remedy: "start both with / or ~/")
                }
                found.append(CredentialFile(source: source, target: to, mode: mode, isRequired: true))
            }
        }
        return found
    }
}

/// Brings the credentials that the user listed into a machine, and takes them out again.
///
/// Their content goes through the guest channel as an archive: never through an argument, a variable or a log. A file is
/// there with its mode at once.
struct CredentialSync: Sendable {
    private static let largest = 1 << 20

    let shell: GuestShell
    let checkout: Checkout
    let names: WorkspaceNames
    private let pool = BlockingPool("covey-workspace")

    init(shell: GuestShell, checkout: Checkout, names: WorkspaceNames) {
        self.shell = shell
        self.checkout = checkout
        self.names = names
    }

    /// Sends files; those that are not required and not here are left out. Returns the paths in the machine.
    ///
    /// - Parameter repository: The repository in the machine whose git is to use them; nil is none.
    @discardableResult
    func send(_ files: [CredentialFile], repository: String?) async throws -> [String] {
        let able = try await shell.abilities()
        var archive: [UInt8] = []
        var paths: [String] = []
        for file in files {
            let target = able.path(file.target)
            guard let bytes = try await pool.run({ try CredentialSync.content(of: file) }) else { continue }
            if KnownCredentials.rotates(file.source, content: bytes) {
                note(
                    "warning: \(file.source) has a refresh token that rotates, so using the copy may sign you out here; "
                        + "prefer an API key with --secret")
            }
            var folder = ""
            for name in parentFolder(target).split(separator: "/") {
                folder += "\(name)/"
                archive += TarHeader.bytes(
                    TarEntry(
                        name: Array(folder.utf8), kind: .folder, mode: 0o700, user: able.user, group: able.group))
            }
            let name = Array(target.utf8.drop { $0 == UInt8(ascii: "/") })
            archive += TarHeader.bytes(
                TarEntry(
                    name: name, kind: .file, mode: file.mode, user: able.user, group: able.group,
                    size: Int64(bytes.count)))
            archive += bytes + [UInt8](repeating: 0, count: TarHeader.padding(after: Int64(bytes.count)))
            paths.append(target)
        }
        guard !paths.isEmpty else { return [] }
        // Noted first: what is sent can always be taken back.
        try await remember(paths)
        let pieces = Pieces(archive + TarHeader.end)
        // By root, who reaches every path, and exactly: each file is its owner's at once.
        let wish = UnpackWish(path: "/", isExact: true, isPlainArchive: true)
        try await shell.client.streams.unpack(shell.machine, wish) {
            pieces.next()
        } note: {
            note($0)
        }
        if let repository, paths.contains(where: { $0.hasSuffix("/.git-credentials") }) {
            try await shell.succeed("setting up git", GuestScripts.useCredentials, [repository])
        }
        return paths
    }

    /// Removes what was sent, and what `files` are where that is not known any more. Returns the paths.
    func remove(_ files: [CredentialFile]) async throws -> [String] {
        var paths = try await remembered()
        if paths.isEmpty {
            let able = try await shell.abilities()
            paths = files.map { able.path($0.target) }
        }
        guard !paths.isEmpty else { return [] }
        try await shell.byRoot.succeed("removing credentials", GuestScripts.remove, paths)
        try await checkout.remove(names.credentials)
        return paths
    }

    private static func content(of file: CredentialFile) throws -> [UInt8]? {
        do throws(SystemError) {
            return try readFile(file.source, limit: largest)
        } catch {
            if error.isErrno(ENOENT) || error.isErrno(ENOTDIR) {
                guard file.isRequired else { return nil }
                throw CoveyError(
                    .notFound, "\(file.source) does not exist", remedy: "remove it from workspace.credentials")
            }
            throw error
        }
    }

    private func remember(_ paths: [String]) async throws {
        let all = Set(try await remembered() + paths).sorted()
        let blob = try await checkout.git.succeed(
            "recording the credentials", ["hash-object", "-w", "--stdin"], in: checkout.top,
            input: .bytes(Array(all.joined(separator: "\0").utf8)))
        try await checkout.set(names.credentials, blob.line)
    }

    private func remembered() async throws -> [String] {
        let found = try await checkout.git.run(["cat-file", "blob", names.credentials], in: checkout.top)
        guard found.code == 0 else { return [] }
        return found.output.split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
    }
}

/// Bytes in pieces.
private final class Pieces: Sendable {
    private let rest: Mutex<ArraySlice<UInt8>>
    init(_ bytes: [UInt8]) { rest = Mutex(bytes[...]) }
    func next() -> [UInt8]? {
        rest.withLock { rest in
            guard !rest.isEmpty else { return nil }
            let piece = Array(rest.prefix(256 << 10))
            rest = rest.dropFirst(piece.count)
            return piece
        }
    }
}
