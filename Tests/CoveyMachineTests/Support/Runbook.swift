import CoveyModel
import CoveySystem
import Testing

/// Performs the entries of `docs/RUNBOOK.md` on a ``LocalCluster``, which has no systemd.
struct Runbook {
    let cluster: LocalCluster
    /// What the page calls `FILE`.
    var file: String { "\(cluster.directory)/backup" }

    /// Performs an entry's commands. Returns the output of the last one.
    ///
    /// - Parameters:
    ///   - host: Where a command runs unless its comment says "on every node".
    ///   - isEarlier: Whether to run the commands whose comment says "earlier", instead of the others.
    @discardableResult
    func perform(_ title: String, on host: LocalCluster.Host, isEarlier: Bool = false) async throws -> String {
        let page = try readFile("\(Programs.checkout)/docs/RUNBOOK.md", limit: 1 << 20)
        let lines = String(decoding: page, as: UTF8.self).split(separator: "\n")
            .drop { $0 != "## \(title)" }.drop { $0 != "```sh" }.dropFirst().prefix { $0 != "```" }
        try #require(!lines.isEmpty, "the runbook has no entry \(title)")
        var output = ""
        for line in lines {
            let (command, comment) = (line.prefix { $0 != "#" }, line.drop { $0 != "#" })
            guard comment.contains("earlier") == isEarlier else { continue }
            print("runbook: \(host.name): \(line)")
            let words = command.split(separator: " ").map { $0 == "FILE" ? file : String($0) }
            if comment.contains("15 s later") { try await Task.sleep(for: .seconds(15)) }
            if comment.contains("until it has no warning") {
                try await awaitNoWarning(words, on: host)
            } else {
                for host in comment.contains("on every node") ? cluster.hosts : [host] {
                    output = try await run(words, on: host)
                }
            }
        }
        return output
    }

    /// Runs one command as on a packaged host.
    @discardableResult
    func run(_ words: [String], on host: LocalCluster.Host) async throws -> String {
        switch words {
        case ["systemctl", "stop", "covey"]: try await host.stop()
        case ["systemctl", "start", "covey"]: try await host.start(waits: false)
        case ["systemctl", "poweroff"], ["systemctl", "reboot"]:
            let unit = try readText("\(Programs.checkout)/packaging/covey-machines.service")
            let stop = try #require(unit.firstRange(of: "covey system shutdown"))
            try await run(
                unit[stop.lowerBound...].prefix { $0 != "'" }.split(separator: " ").map(String.init), on: host)
            try await host.stop()
            try await cutPower(of: host)
            if words[1] == "reboot" { try await host.start() }
        default:
            try #require(words.first == "covey", "unknown command: \(words)")
            let offline = words.starts(with: ["covey", "cluster", "restore"]) ? ["--root", host.root] : []
            let outcome = try await script(
                ["in", host.name, cluster.programs.covey] + words.dropFirst() + offline, host)
            print("runbook: \(outcome)")
            return outcome.text + outcome.error
        }
        return ""
    }

    /// Kills all that a host runs. Its next start is a new boot.
    func cutPower(of host: LocalCluster.Host) async throws { try await script(["off", host.name], host) }

    func awaitNoWarning(_ words: [String] = ["covey", "cluster", "status"], on host: LocalCluster.Host) async throws {
        var last: Outcome?
        do {
            try await eventually("the cluster has no warning", within: .seconds(600)) {
                last = try await host.run(Array(words.dropFirst()))
                return last?.code == 0 && last?.text.contains("warning: ") == false
            }
        } catch { throw CoveyError(.deadline, "\(error): \(last?.description ?? "")") }
    }

    @discardableResult
    private func script(_ words: [String], _ host: LocalCluster.Host) async throws -> Outcome {
        let outcome = try await runProgram(
            "\(Programs.checkout)/scripts/local-cluster", [words[0], cluster.directory] + words.dropFirst(),
            environment: host.environment, limit: .seconds(900))
        guard outcome.code == 0 else { throw CoveyError(.failure, "\(words.joined(separator: " ")): \(outcome)") }
        return outcome
    }
}
