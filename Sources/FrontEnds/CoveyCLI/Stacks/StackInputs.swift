internal import CoveyModel
internal import CoveyStacks
internal import Crypto

/// Resolves the local files that a stack file refers to.
struct StackInputs: Sendable {
    /// The stack file's path, to which other paths are relative; `-` is standard input.
    let file: String

    /// Reads `envFile`, `sshKeys`, `files` and `userData`, once, so that a VM gets what the plan has compared. Blocks.
    func resolve(_ stack: Stack) throws -> Stack {
        Stack(name: stack.name, resources: try stack.resources.map { try resolve($0) })
    }

    private func resolve(_ declared: StackResource) throws -> StackResource {
        var resource = declared
        if let files = declared.list("envFile") {
            let variables = EnvironmentEntry.variables(try files.flatMap { try EnvironmentEntry.read(file: path($0)) })
            resource.fields["env"] = .map(variables.merging(declared.map("env") ?? [:]) { $1 })
        }
        if let items = declared.list("sshKeys") {
            var keys: [String] = []
            for item in items {
                let isKey = (try? ShellAccess.check(machineKeys: [item])) != nil
                keys += isKey ? [item] : try PublicKeys.read(path(item))
            }
            resource.fields["sshKeys"] = .list(keys.sorted())
        }
        for key in ["backupInclude", "backupExclude"] {
            guard let names = declared.list(key) else { continue }
            resource.fields[key] = .list(Set(names.map { path($0).absolutePath }).sorted())
        }
        // An item starts with its host path.
        resource.fields["files"] = declared.list("files").map { .list($0.map(path)) }
        if let file = declared.userData { resource.fields["userData"] = .text(path(file)) }
        resource.contents =
            try resource.items("files").compactMap { try HostFile($0)?.read() }
            + (resource.userData.map { try CloudSeed(userData: $0, name: resource.name).files() } ?? [])
        try MachineFile.check(resource.contents)
        for file in resource.contents {
            resource.fileStamps[file.path] = FileStamp(
                mode: file.mode, sha256: Array(SHA256.hash(data: file.content ?? [])))
        }
        return resource
    }

    private func path(_ name: String) -> String {
        guard !name.hasPrefix("/"), let slash = file.lastIndex(of: "/") else { return name }
        return String(file[...slash]) + name
    }
}

extension StackResource {
    fileprivate var userData: String? { fields["userData"] == .unset ? nil : text("userData") }
}
