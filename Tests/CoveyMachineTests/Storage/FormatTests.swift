import CoveyModel
import CoveySystem
import FoundationEssentials
import Testing

/// What `covey --experimental-dump-help` says of a verb.
private struct VerbView: Decodable {
    struct Option: Decodable {
        struct Name: Decodable { var name: String }
        var names: [Name]?
    }
    var commandName: String
    var arguments: [Option]?
    var subcommands: [VerbView]?
    var shouldDisplay: Bool?

    /// The verbs at the ends that take a format.
    func ends(_ path: [String] = []) -> [[String]] {
        let inner = (subcommands ?? []).filter { $0.commandName != "help" && $0.shouldDisplay != false }
        let prints = (arguments ?? []).contains { ($0.names ?? []).contains { $0.name == "output" } }
        return (prints && !path.isEmpty ? [path] : [])
            + inner.flatMap { $0.ends(path + [$0.commandName]) }
    }
}

@Suite("Every verb answers in every format", .tags(.machine), .serialized, .host(templates: false))
struct FormatTests {
    private static let formats = ["table", "json", "yaml", "name"]

    /// What changes nothing, of a machine `web` that runs.
    private static let looks: [[String]] = [
        ["ps"], ["vm", "ls"], ["vm", "inspect", "web"], ["vm", "timeline", "web"], ["vm", "explain", "web"],
        ["vm", "stats", "web"], ["vm", "create", "--dry-run", "busybox"], ["run", "--dry-run", "busybox"],
        ["vm", "ports", "web"], ["exec", "ls", "web"], ["image", "ls"], ["image", "inspect", "busybox"],
        ["image", "catalog"], ["kernel", "ls"], ["kernel", "catalog"], ["volume", "ls"], ["snapshot", "ls"],
        ["pool", "ls"], ["service", "ls"], ["stack", "ls"],
        ["network", "ls"], ["secret", "ls"], ["vm", "connections", "web"],
        ["node", "ls"], ["operation", "ls"], ["events"], ["system", "df"], ["version"], ["config", "show"],
        ["doctor", "--leaks"], ["image", "prune", "--dry-run"], ["vm", "prune", "--dry-run"], ["images"],
        ["inspect", "web"], ["tenant", "ls"], ["quota", "show"], ["audit", "ls"], ["audit", "verify"],
        ["context", "ls"], ["auth", "whoami"], ["auth", "can-i", "vm:create"], ["auth", "ca"], ["role", "ls"],
        ["token", "ls"], ["task", "ls"], ["backup", "ls"], ["backup", "store", "ls"], ["trash", "ls"],
    ]

    /// What changes something, in this order; F stands for the format's name.
    private static let changes: [[String]] = [
        ["volume", "create", "v-F", "--size", "16M"], ["volume", "inspect", "v-F"],
        ["volume", "resize", "v-F", "--size", "24M"], ["volume", "snapshot", "v-F", "w-F"],
        ["volume", "unprotect", "v-F", "--backups"], ["volume", "protect", "--off", "v-F"],
        ["vm", "create", "m-F", "--no-start"], ["volume", "attach", "v-F", "m-F:/data"],
        ["volume", "detach", "v-F", "m-F"], ["vm", "set", "m-F", "--label", "a=b"], ["vm", "rename", "m-F", "n-F"],
        ["vm", "clone", "n-F", "c-F"], ["vm", "protect", "n-F"], ["vm", "protect", "--off", "n-F"],
        ["vm", "stop", "n-F"], ["vm", "rm", "n-F", "c-F"], ["volume", "rm", "v-F", "w-F"],
        ["image", "tag", "busybox", "b-F"], ["image", "rm", "b-F"], ["tenant", "create", "t-F"],
        ["quota", "set", "t-F", "--vms", "1"], ["tenant", "inspect", "t-F"],
        ["tenant", "set", "t-F", "--allow", "10.0.0.1"],
        ["role", "create", "r-F", "--allow", "vm:read"], ["role", "grant", "r-F", "user:u"],
        ["role", "inspect", "r-F"],
        ["role", "revoke", "r-F", "user:u"], ["token", "create", "k-F", "--role", "r-F"], ["token", "rm", "k-F"],
        ["role", "rm", "r-F"], ["image", "share", "--off", "busybox"], ["tenant", "rm", "t-F"],
        ["task", "run", "--name", "j-F", "--cron", "@yearly", "--entrypoint", "true", "busybox"],
        ["task", "inspect", "j-F"], ["task", "cancel", "j-F"], ["task", "retry", "j-F"], ["task", "rm", "-f", "j-F"],
        ["secret", "create", "s-F"], ["secret", "set", "s-F"], ["secret", "inspect", "s-F"], ["secret", "rotate-key"],
        ["secret", "rm", "s-F"],
    ]

    /// What other suites walk: a stream, a terminal, a program's own output, another daemon, or minutes of work.
    private static let elsewhere: Set<String> = [
        "run", "exec", "attach", "logs", "console", "top", "cp", "port-forward", "ssh", "ssh-config", "completion",
        "snapshot create", "snapshot restore", "snapshot inspect", "snapshot rm",
        "snapshot schedule", "snapshot export", "snapshot import", "pool create", "pool set", "pool inspect", "pool rm",
        "vm start", "vm kill", "vm restart", "vm wait", "vm pause", "vm resume", "vm suspend", "fork", "vm fork",
        "image build", "image pull", "stop", "start", "restart", "kill", "rm", "stats", "pull",
        "image history", "image export", "image import", "image register", "image promote", "kernel import",
        "kernel pull", "kernel inspect", "kernel rm", "network create", "network set", "network inspect", "network rm",
        "node inspect", "operation inspect", "operation watch", "operation cancel", "registry login",
        "registry logout", "system backup", "system restore", "system move", "system uninstall", "system bundle",
        "system log-level", "system shutdown", "apply", "export", "doctor", "workspace open", "workspace diff",
        "workspace pull", "workspace push", "workspace ls", "workspace close", "workspace credentials",
        "vm migrate", "node drain", "cluster hold", "cluster rotate-ca", "cluster init", "cluster join",
        "cluster leave", "cluster status", "cluster backup", "cluster restore", "cluster set-address",
        "cluster token create", "cluster token ls", "cluster token rm", "node set", "node cordon", "node uncordon",
        "node rm", "login", "ui", "context use", "context rm", "kernel share", "task logs", "task wait", "task cp",
        "auth exchange", "build", "image push", "docker check", "docker env", "e2b env", "mcp", "volume export",
        "volume import",
        "backup store add", "backup store rm", "backup create", "backup schedule", "backup inspect", "backup verify",
        "backup restore", "backup rm",
        "service create", "service update", "service rollback", "service inspect", "service logs", "service rm",
        "cluster rebalance", "trash restore", "trash purge", "stack fork", "stack set", "stack rm",
    ]

    @Test("every verb is walked, here or elsewhere")
    func complete() async throws {
        struct Dump: Decodable { var command: VerbView }
        let host = try await TestHost.current()
        let dump = try JSONDecoder().decode(
            Dump.self, from: Data(try await host.succeed("--experimental-dump-help").bytes))
        let walked = Set((Self.looks + Self.changes).map { Self.verb($0) })
        for verb in dump.command.ends().map({ $0.joined(separator: " ") }) where !Self.elsewhere.contains(verb) {
            #expect(walked.contains(verb), "nobody walks covey \(verb)")
        }
    }

    @Test("what is looked at is the same in each format", arguments: looks)
    func look(_ arguments: [String]) async throws {
        let host = try await TestHost.current()
        if try await host.isGone("web") {
            try await host.succeed("vm", "create", "--name", "web", "busybox")
            try await host.succeed("exec", "-d", "web", "--", "sleep", "600")
        }
        for format in Self.formats { try await self.check(host, arguments, format) }
    }

    @Test("what is changed is told in each format", arguments: formats)
    func change(_ format: String) async throws {
        let host = try await TestHost.current()
        for template in Self.changes {
            var arguments = template.map { $0.replacing("-F", with: "-\(format)") }
            if template[...1] == ["vm", "create"] {
                arguments = ["vm", "create", "--name", arguments[2], "--no-start", "busybox"]
            }
            try await check(host, arguments, format)
        }
    }

    /// The verb without its arguments.
    private static func verb(_ arguments: [String]) -> String {
        let groups = [
            "vm", "image", "kernel", "volume", "network", "snapshot", "pool", "node", "operation", "system", "registry",
            "config", "tenant", "quota", "audit", "context", "auth", "token", "role", "task", "backup", "secret",
            "stack",
            "service", "trash",
        ]
        if arguments.starts(with: ["backup", "store"]) { return arguments.prefix(3).joined(separator: " ") }
        if groups.contains(arguments[0]) { return arguments.prefix(2).joined(separator: " ") }
        return arguments.prefix(2) == ["exec", "ls"] ? "exec ls" : arguments[0]
    }

    private func check(_ host: TestHost, _ arguments: [String], _ format: String) async throws {
        // Options cannot follow an image.
        var words = arguments
        words.insert(contentsOf: ["-o", format], at: words.count - (words.last == "busybox" ? 1 : 0))
        let outcome = try await host.run(words, input: arguments[0] == "secret" ? [65] : [])
        try #require(outcome.code == 0, "\(arguments) -o \(format): \(outcome)")
        switch format {
        case "json":
            let values = outcome.text.isEmpty ? [] : try Self.objects(outcome.text)
            #expect(!values.isEmpty, "\(arguments): \(outcome)")
        case "yaml": #expect(outcome.text.contains(":"), "\(arguments): \(outcome)")
        case "name":
            for line in outcome.lines { #expect(!line.contains(" "), "\(arguments): \(outcome)") }
        // Where there is nothing to prune, nothing is said.
        default: #expect(!outcome.text.isEmpty || arguments[1] == "prune", "\(arguments): \(outcome)")
        }
    }

    /// The JSON objects of an output, one or several behind each other.
    private static func objects(_ text: String) throws -> [JSONValue] {
        var objects: [JSONValue] = []
        var lines: [Substring] = []
        for line in text.split(separator: "\n") {
            lines.append(line)
            guard line == "}" || line == "]" || line == "{}" else { continue }
            objects.append(
                try JSONDecoder().decode(JSONValue.self, from: Data(lines.joined(separator: "\n").utf8)))
            lines = []
        }
        try #require(lines.isEmpty, "what is left is no JSON: \(lines.joined(separator: "\n"))")
        return objects
    }
}
