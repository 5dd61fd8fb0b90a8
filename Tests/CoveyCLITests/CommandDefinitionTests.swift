import ArgumentParser
import FoundationEssentials
import Testing

@testable import CoveyCLI

@Suite(.timeLimit(.minutes(10))) struct CommandDefinitionTests {
    /// Part of what `--experimental-dump-help` prints.
    private struct Definition: Decodable {
        struct Argument: Decodable {
            var kind: String
            var isRepeating: Bool
            var parsingStrategy: String
            var names: [[String: String]]?
            var defaultValue: String?

            var longNames: [String] { (names ?? []).filter { $0["kind"] == "long" }.compactMap { $0["name"] } }
        }

        var commandName: String
        var arguments: [Argument]?
        var subcommands: [Definition]?

        init(of command: any ParsableCommand.Type) throws {
            struct Dump: Decodable { var command: Definition }
            self = try JSONDecoder().decode(Dump.self, from: Data(command._dumpHelp().utf8)).command
        }

        var all: [Definition] { [self] + (subcommands ?? []).flatMap(\.all) }

        var faults: [String] {
            let arguments = arguments ?? []
            let names = arguments.flatMap { $0.names ?? [] }
            var faults = Set(names).filter { name in names.count { $0 == name } > 1 }.map {
                "two of \($0["name"] ?? "")"
            }
            let positionals = arguments.filter { $0.kind == "positional" && $0.parsingStrategy != "postTerminator" }
            if positionals.dropLast().contains(where: \.isRepeating) { faults.append("an argument follows a list") }
            for flag in arguments where flag.kind == "flag" && flag.defaultValue == "true" {
                let inversions = flag.longNames.map { "no-\($0)" }
                if !arguments.flatMap(\.longNames).contains(where: inversions.contains) { faults.append("always true") }
            }
            return faults
        }
    }

    private struct Faulty: ParsableCommand {
        @Flag(name: .shortAndLong) var quick = true
        @Flag(name: .shortAndLong) var quiet = false
        @Argument var sources: [String]
        @Argument var target: String
    }

    // ArgumentParser checks the same, but only in debug builds.
    @Test("no command has a name twice, an argument after a list, or a flag that is always true")
    func validation() throws {
        #expect(try Definition(of: Faulty.self).faults == ["two of q", "an argument follows a list", "always true"])
        let commands = try Definition(of: RootCommand.self).all
        #expect(commands.count > 100)
        for command in commands { #expect(command.faults == [], "\(command.commandName)") }
    }

    // Reading a field that was neither parsed nor assigned stops the program.
    @Test("global options that are made or copied without the parser have every field")
    func globalOptions() throws {
        func fields(_ options: GlobalOptions) -> [String] { Mirror(reflecting: options).children.map { "\($0.value)" } }
        let defaults = fields(try GlobalOptions.parse([]))
        #expect(fields(.unparsed()) == defaults)

        let line = ["-o", "json", "-q", "--host", "unix:/s", "--no-color", "-v"]
        let changed = fields(try GlobalOptions.parse(line + ["--tenant", "team"]))
        #expect(zip(defaults, changed).allSatisfy { $0 != $1 }, "the line must set every option")
        #expect(fields(try GlobalOptions.parse(line).with(tenant: "team")) == changed)
    }

    @Test("long help screens are grouped by topic")
    func groups() {
        #expect(RootCommand.helpMessage().contains("RESOURCE SUBCOMMANDS:"))
        #expect(RootCommand.helpMessage(for: VMCommand.self).contains("LIFECYCLE SUBCOMMANDS:"))
        #expect(RootCommand.helpMessage(for: RunCommand.self).contains("STORAGE OPTIONS:"))
    }
}
