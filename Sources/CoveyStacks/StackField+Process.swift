internal import CoveyModel

extension StackField {
    /// What a VM runs, and how. None of these can change in place.
    static let ofProcesses = [
        StackField(
            "entrypoint", .list, "/bin/sh", isFixed: true, isCommand: true,
            about: "Replaces the image's entrypoint and command; args or command follow it."),
        StackField(
            "args", .list, "--verbose", isFixed: true, isCommand: true,
            about: "Replaces the image's command, and is passed to its entrypoint."),
        StackField("user", .text(), "1000:1000", isFixed: true, about: "The user: NAME, UID, NAME:GROUP or UID:GID."),
        StackField("workdir", .text(), "/srv", isFixed: true, about: "The absolute working directory.") {
            $0.hasPrefix("/") ? [$0] : nil
        },
        StackField("hostname", .text(), "db", isFixed: true, about: "The host name (default: the VM's name)."),
        StackField("tmpfs", .set, "/cache:size=64M", isFixed: true, about: "File systems in memory: PATH[:OPTION,…].") {
            text in text.hasPrefix("/") ? (try? TmpfsMount(text: text)).map { [$0.description] } : nil
        },
        StackField("ulimits", .set, "nofile=1024:4096", isFixed: true, about: "Resource limits: NAME=SOFT[:HARD].") {
            text in (try? ResourceLimit(text: text)).map { [$0.description] }
        },
        StackField(
            "sysctls", .map, "net.core.somaxconn: 1024", isFixed: true, about: "Kernel parameters of the guest."),
        StackField("stopSignal", .text(), "SIGINT", isFixed: true, about: "The signal that stops the command.") {
            LinuxSignal.number($0) == nil ? nil : [$0]
        }.fitting { LinuxSignal.number($0.shown) == LinuxSignal.number($1.shown) },
        StackField("noInit", .flag, "true", isFixed: true, about: "Whether the command is PID 1."),
    ]
}
