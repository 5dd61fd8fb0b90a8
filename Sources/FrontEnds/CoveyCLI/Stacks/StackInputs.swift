internal import CoveyModel
internal import CoveyStacks

/// Resolves the local files that a stack file refers to.
struct StackInputs: Sendable {
    /// The stack file's path, to which other paths are relative; `-` is standard input.
    let file: String

    /// Reads `envFile` and `sshKeys`, which plans compare, and resolves the paths of `files` and `userData`. Blocks.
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
        // An item starts with its host path.
        resource.fields["files"] = declared.list("files").map { .list($0.map(path)) }
        if let file = declared.userData { resource.fields["userData"] = .text(path(file)) }
        return resource
    }

    private func path(_ name: String) -> String {
        guard !name.hasPrefix("/"), let slash = file.lastIndex(of: "/") else { return name }
        return String(file[...slash]) + name
    }
}

extension StackResource {
    /// Reads `files` and `userData`.
    func machineFiles() async throws -> [MachineFile] {
        try await HostFile.load(
            (list("files") ?? []).compactMap { HostFile($0) }, userData: userData, name: name)
    }

    fileprivate var userData: String? { fields["userData"] == .unset ? nil : text("userData") }
}
