/// Docker's commands that Covey spells differently or lacks.
enum DockerVerbs {
    /// Docker's words, and the words that do the same here.
    static let equivalents = [
        "container": "vm", "containers": "vm ls", "machine": "vm", "vms": "vm ls", "ls": "ps", "list": "ps",
        "push": "image push", "remove": "rm", "rmi": "image rm", "tag": "image tag", "history": "image history",
        "import": "image import",
        "load": "image import", "save": "image export", "commit": "image promote", "login": "registry login",
        "logout": "registry logout", "unpause": "vm resume", "port": "vm ports", "update": "vm set",
        "wait": "vm wait --for exit", "info": "doctor", "df": "system df", "volumes": "volume ls",
        "networks": "network ls", "shell": "ssh", "checkpoint": "snapshot", "vm ps": "ps", "vm unpause": "vm resume",
        "vm update": "vm set", "vm commit": "image promote", "vm remove": "vm rm", "image load": "image import",
        "image save": "image export", "image remove": "image rm", "volume remove": "volume rm",
        "network remove": "network rm", "system info": "doctor",
    ]

    /// What to do instead of a command that has no direct equivalent.
    static func advice(_ verb: String) -> String? {
        switch verb {
        case "buildx", "builder": "build a Dockerfile with covey build -t NAME DIRECTORY"
        case "compose", "stack deploy", "up", "down":
            "run eval \"$(covey docker env)\" and use docker compose, or write a stack file for covey apply -f FILE"
        case "search": "Covey does not search registries; covey image catalog lists the configured catalogs"
        case "diff", "vm diff": "copy the files out with covey cp VM:PATH DIR, and compare them there"
        case "context": "choose the daemon with --host or COVEY_HOST"
        case "system prune": "run covey vm prune, then covey image prune"
        case "volume prune": "find unattached volumes with covey volume ls, and delete them with covey volume rm NAME"
        case "network prune": "delete networks with covey network rm NAME; one that is in use is refused"
        case "network connect", "network disconnect":
            "stop the VM, and list all its networks: covey vm set VM --network A --network B"
        case _: nil
        }
    }
}
