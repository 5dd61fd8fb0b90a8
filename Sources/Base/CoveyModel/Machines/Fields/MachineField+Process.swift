extension MachineField {
    /// What the VM runs, and how.
    static let process: [MachineField] = [
        command, entrypoint, args, env, envFile, secrets, secretFiles, user, workdir, ulimits, sysctls, noInit,
    ]

    package static let command = MachineField(
        "command", flag: nil, Codecs.command, example: "nginx",
        about: "Replaces both the image's entrypoint and its command.",
        read: { $0.spec.program?.arguments ?? [] },
        create: { $0.setCommand($1) })

    package static let entrypoint = MachineField(
        "entrypoint", flag: "entrypoint", Codecs.command, example: "/bin/sh",
        about: "Run this instead of the image's entrypoint and command. An empty value removes the entrypoint.")

    package static let args = MachineField(
        "args", flag: nil, Codecs.command, example: "--verbose",
        about: "Replaces the image's command, and is passed to its entrypoint.",
        isExported: false,
        read: { $0.spec.program?.arguments })

    package static let env = MachineField(
        "env", flag: "env", Codecs.map, example: "KEY: value",
        about: "Set environment variables.",
        diff: .elsewhere,
        read: { $0.spec.environment },
        create: { $0.environment = $1 },
        update: { ($0.environment, $0.removedEnvironment) = $1.edits })

    package static let envFile = MachineField(
        "envFile", flag: "env-file", Codecs.string.list, example: "app.env",
        about: "Read variables from a file of NAME=VALUE lines. Variables set directly take precedence.")

    package static let secrets = secretField(
        "secrets", flag: "secret", isFile: false, example: "GH_TOKEN=github",
        about: "Set a variable from a secret: VARIABLE=SECRET. A secret with hosts gives only a placeholder.")

    package static let secretFiles = secretField(
        "secretFiles", flag: "secret-file", isFile: true, example: "/run/secrets/password=db",
        about: "Provide a secret as a file in memory: /PATH=SECRET.")

    private static func secretField(_ name: String, flag: String, isFile: Bool, example: String, about: String)
        -> MachineField
    {
        let codec = FieldCodec<SecretUse>.text { SecretUse($0).flatMap { $0.isFile == isFile ? $0 : nil } }
        return MachineField(
            name, flag: flag, codec.unordered, example: example, about: about,
            read: { $0.spec.secrets.filter { $0.isFile == isFile } },
            create: { request, uses in
                request.runtimeOptions.secrets = request.runtimeOptions.secrets.filter { $0.isFile != isFile } + uses
            },
            update: { change, uses in
                change.secrets.added += uses.added
                change.secrets.removed += uses.removed.map(\.target)
            })
    }

    package static let user = MachineField(
        "user", flag: "user", Codecs.string.orUnset, example: "1000:1000",
        about: "Run as NAME, UID, NAME:GROUP or UID:GID (default: the image's user).",
        standard: .unset,
        read: { $0.spec.runtime?.user }, create: { $0.runtimeOptions.user = $1 })

    package static let workdir = MachineField(
        "workdir", flag: "workdir", Codecs.absolutePath.orUnset, example: "/srv",
        about: "Absolute working directory; created if it is missing.",
        standard: .unset,
        read: { $0.spec.runtime?.workingDirectory }, create: { $0.runtimeOptions.workingDirectory = $1 })

    package static let ulimits = MachineField(
        "ulimits", flag: "ulimit", Codecs.ulimit.unordered, example: "nofile=1024:4096",
        about: "Set a resource limit: NAME=SOFT[:HARD], such as nofile=1024:4096.",
        read: { $0.spec.runtime?.ulimits }, create: { $0.runtimeOptions.ulimits = $1 })

    package static let sysctls = MachineField(
        "sysctls", flag: "sysctl", Codecs.map, example: "net.core.somaxconn: 1024",
        about: "Set guest kernel parameters.",
        read: { $0.spec.runtime?.sysctls }, create: { $0.runtimeOptions.sysctls = $1 })

    package static let noInit = MachineField(
        "noInit", flag: "no-init", Codecs.flag, example: "true",
        about: "Run the command as PID 1 instead of under an init.",
        read: { $0.spec.runtime?.noInit }, create: { $0.runtimeOptions.noInit = $1 })
}
