internal import CoveyClient
internal import CoveyConfiguration
internal import CoveyModel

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

/// Brings the credentials that the user listed into a workspace, remembers them, and takes them out again.
struct CredentialSync: Sendable {
    let shell: GuestShell
    let checkout: Checkout
    let names: WorkspaceNames

    /// Sends files; those that are not required and not here are left out. Returns the paths in the machine.
    ///
    /// - Parameter repository: The repository in the machine whose git is to use them; nil is none.
    @discardableResult
    func send(_ files: [CredentialFile], repository: String?) async throws -> [String] {
        // Noted first: what is sent can always be taken back.
        let paths = try await CredentialDelivery(shell: shell).send(files) { paths in
            let all = Set(try await remembered() + paths).sorted()
            try await checkout.set(names.credentials, text: all.joined(separator: "\0"))
        }
        guard !paths.isEmpty else { return [] }
        let run = try await shell.client.machines.get(shell.machine).status.runGeneration
        try await CredentialReceipt(machine: shell.machine).write(run: run)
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
        try await shell.byRoot.succeed(
            "removing credentials", GuestScripts.remove, paths + paths.map(CredentialDelivery.place))
        try await CredentialReceipt(machine: shell.machine).remove()
        try await checkout.remove(names.credentials)
        return paths
    }

    private func remembered() async throws -> [String] {
        try await checkout.text(names.credentials)?.split(separator: "\0").map(String.init) ?? []
    }
}
