internal import CoveyModel
internal import CoveySystem

/// Docker's options that Covey spells differently or lacks.
enum DockerOptions {
    /// What to write instead of an option.
    struct Replacement {
        /// The words; empty drops the option, and nil means that no line does the same.
        var words: [String]?
        /// Whether Docker's option has a value, which is replaced too.
        var takesValue = true
        var note: String?
    }

    private static let renamed = [
        "--net": "--network", "-H": "--host", "--health-interval": "--health-period",
        "--health-retries": "--health-failures", "--subnet": "--block", "--ram": "--memory", "--port": "--publish",
        "--ports": "--publish", "--environment": "--env", "--cpu-count": "--cpus",
    ]

    /// Whether `SOURCE:TARGET` starts with a path on the host rather than the name of a volume.
    static func isHostPath(_ mount: String) -> Bool {
        let source = mount.prefix { $0 != ":" }
        return source.contains("/") || source.hasPrefix(".") || source.hasPrefix("~")
    }

    /// The error for words that start with Docker's `-v MOUNT` or `-h NAME`, which would parse as something else.
    static func conflict(_ words: ArraySlice<String>) -> CoveyError? {
        guard let option = words.first, let value = words.dropFirst().first, !value.hasPrefix("-") else { return nil }
        if option == "-h", words.count > 2 { return CoveyError(.invalid, "-h is short for --help, not --hostname") }
        let isVerbose = option.hasPrefix("-") && option.dropFirst().drop { "dit".contains($0) } == "v"
        let isMount = value.split(separator: ":").contains { $0.hasPrefix("/") && !$0.hasPrefix("//") }
        guard isVerbose, isMount else { return nil }
        return CoveyError(
            .invalid, "-v is short for --verbose; mount a volume with --volume, or a host directory with --share")
    }

    /// The option that does what Docker's `-v` does with this value.
    static func mount(_ text: String) -> [String] {
        let parts = text.split(separator: ":").map { String($0) }
        guard parts.count > 1 else { return ["--volume", text.hasPrefix("/") ? text : "\(text):/data"] }
        let isReadOnly = parts.count > 2 && parts[2].split(separator: ",").contains("ro")
        let pair = "\(parts[0]):\(parts[1])"

        return [isHostPath(text) ? "--share" : "--volume", pair + (isReadOnly ? ":ro" : "")]
    }

    /// An option that both have, with a value that only Docker takes rewritten.
    static func correcting(_ value: String, of option: String) -> Replacement {
        // In a group such as -dp, the value is the last letter's.
        switch option.hasPrefix("--") ? option : "-\(option.suffix(1))" {
        case "-p" where PublishedPort.list(value) == nil, "--publish" where PublishedPort.list(value) == nil:
            return Replacement(words: [option, value.lowercased().replacing("localhost:", with: "127.0.0.1:")])
        case "-l" where !value.contains("=") && !value.hasSuffix("-"),
            "--label" where !value.contains("=") && !value.hasSuffix("-"):
            return Replacement(words: [option, "\(value)="])
        case "--network" where value == "bridge": return Replacement(words: [option, "default"])
        case "--network" where value == "host":
            return Replacement(words: [], note: "a VM cannot share the host's network; publish ports with -p")
        case _: break
        }
        return Replacement(words: [option, value])
    }

    /// The replacement for an option that the verb does not have; nil if Docker has no such option either.
    static func replacement(_ name: String, value: String, verb: String) -> Replacement? {
        if let new = renamed[name] { return correcting(value, of: new) }
        if verb == "kill", LinuxSignal.number(String(name.dropFirst())) != nil {
            return Replacement(words: ["-s", String(name.dropFirst())], takesValue: false)
        }
        switch (name, verb) {
        case ("--health-cmd", _): return Replacement(words: ["--health", "exec:\(value)"])
        case ("--no-healthcheck", _): return Replacement(words: ["--health", "none"], takesValue: false)
        case ("--internal", _): return Replacement(words: ["--egress", "closed"], takesValue: false)
        case ("--shm-size", _): return Replacement(words: ["--tmpfs", "/dev/shm:size=\(value)"])
        case ("--mount", _): return longMount(value)
        case ("--format", _), ("-f", "inspect"):
            return Replacement(words: ["-o", "json"], note: "there are no templates; select fields with jq")
        case ("-i", "import"), ("--input", "import"): return Replacement(words: [value])
        case ("--no-trunc", _): return Replacement(words: ["-o", "yaml"], takesValue: false)
        case ("-a", "ls"), ("--all", "ls"), ("-a", "stats"), ("--all", "stats"), ("-f", "rm"), ("--force", "rm"):
            return Replacement(words: [], takesValue: false)
        case ("--init", _): return Replacement(words: [], takesValue: false, note: "an init is the default")
        case ("--privileged", _), ("--cap-add", _):
            return Replacement(
                words: [], takesValue: name == "--cap-add", note: "root has every capability inside its VM")
        case ("--expose", _), ("--link", _):
            return Replacement(words: [], note: "VMs on one network reach each other on every port, as NAME.vm")
        case ("--platform", _): return Replacement(words: [], note: "VMs have the host's architecture")
        case ("--pull", _):
            return Replacement(words: [], note: "a missing image is pulled; covey pull --force updates one")
        case ("--log-driver", _), ("--log-opt", _): return Replacement(words: [], note: "output is kept for covey logs")
        case ("--cpu-shares", _), ("-c", "run"), ("-c", "create"), ("--cpuset-cpus", _), ("--cpu-quota", _),
            ("--cpu-period", _), ("--memory-swap", _), ("--memory-swappiness", _), ("--memory-reservation", _),
            ("--pids-limit", _), ("--oom-score-adj", _), ("--oom-kill-disable", _):
            return Replacement(
                words: [], takesValue: name != "--oom-kill-disable", note: "a VM is limited by --cpus and --memory")
        case ("--cap-drop", _), ("--security-opt", _), ("--pid", _), ("--ipc", _), ("--uts", _), ("--userns", _),
            ("--cgroupns", _), ("--cgroup-parent", _):
            return Replacement(words: [], note: "a VM has its own kernel; drop privileges inside it with --user")
        case ("--runtime", _): return Replacement(words: [], note: "--driver chooses the VMM")
        case ("--health-start-interval", _):
            return Replacement(words: [], note: "checks run at least every 5s during --health-start-period")
        case ("-a", "run"), ("--attach", "run"):
            return Replacement(words: [], note: "output is always attached; -i attaches the input")
        case ("--sig-proxy", _), ("--details", "logs"): return Replacement(words: [], takesValue: false)
        case _: return advice(name, verb: verb).map { Replacement(words: nil, note: $0) }
        }
    }

    private static func advice(_ name: String, verb: String) -> String? {
        switch (name, verb) {
        case ("--filter", _), ("-f", "ps"), ("-f", "ls"), ("-f", "images"):
            "select VMs by label with -l KEY=VALUE (covey vm ls, covey vm prune), or filter -o json with jq"
        case ("-a", "start"), ("-i", "start"), ("-ai", "start"), ("-ia", "start"), ("--attach", "start"):
            "run covey start VM && covey attach VM"
        case ("-i", "create"), ("-t", "create"), ("-it", "create"), ("--rm", "create"):
            "covey run has it: covey run -d \(name) IMAGE, with --no-start to leave the VM stopped"
        case ("-s", "stop"), ("--signal", "stop"): "send a signal with covey kill -s SIGNAL VM"
        case ("--network-alias", _): "use --network NAME:alias=ALIAS"
        case ("--ip", _), ("--ip6", _), ("--mac-address", _): "use --network NAME:ip=ADDRESS,ip6=ADDRESS,mac=MAC"
        case ("--dns", _), ("--dns-search", _): "the daemon's setting network.resolvers names the DNS servers"
        case ("--volumes-from", _): "name each volume with --volume NAME:PATH"
        case ("--stop-timeout", _): "set it afterwards: covey vm set VM --stop-timeout 30s"
        case ("--storage-opt", _): "set the size of the root disk with --disk SIZE"
        case ("--device", _), ("--gpus", _): "host devices cannot be passed to a VM"
        case ("--group-add", _): "a process has the groups that the image's /etc/group gives its user, or -u USER:GROUP"
        case ("--cidfile", _): "covey run -d prints the VM's name, and --name sets it"
        case ("--label-file", _): "give each label with -l KEY=VALUE"
        case ("--domainname", _): "give the full name with --hostname"
        case ("--until", _): "only the start can be limited, with --since"
        case ("-l", "ps"), ("--latest", "ps"), ("-n", "ps"), ("--last", "ps"):
            "covey ps -a shows when each VM was created"
        case ("-s", "ps"), ("--size", "ps"): "covey system df shows the disk usage"
        case _: nil
        }
    }

    /// `--mount type=bind,source=A,target=B,readonly`.
    private static func longMount(_ text: String) -> Replacement {
        var fields: [Substring: Substring] = [:]
        for field in text.split(separator: ",") {
            fields[field.prefix { $0 != "=" }] = field.drop { $0 != "=" }.dropFirst()
        }
        func field(_ names: Substring...) -> Substring? { names.compactMap { fields[$0] }.first }
        guard let target = field("target", "dst", "destination") else {
            return Replacement(words: nil, note: "use --volume NAME:PATH, --share DIRECTORY:PATH or --tmpfs PATH")
        }
        if field("type") == "tmpfs" { return Replacement(words: ["--tmpfs", String(target)]) }
        let isReadOnly = field("readonly", "ro").map { $0 != "false" && $0 != "0" } ?? false
        return Replacement(words: mount("\(field("source", "src") ?? "data"):\(target)\(isReadOnly ? ":ro" : "")"))
    }
}
