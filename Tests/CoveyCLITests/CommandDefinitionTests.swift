import Testing

@testable import ArgumentParser
@testable import CoveyCLI

@Suite(.timeLimit(.minutes(10))) struct CommandDefinitionTests {
    @Test("every command passes the validation that ArgumentParser runs only in debug builds")
    func validation() {
        var pending: [any ParsableCommand.Type] = [RootCommand.self]
        while let command = pending.popLast() {
            #expect(throws: Never.self, "\(command)") { try command._validate(parent: nil) }
            pending += command.configuration.subcommands
        }
    }

    @Test("long help screens are grouped by topic")
    func groups() {
        #expect(RootCommand.helpMessage().contains("RESOURCE SUBCOMMANDS:"))
        #expect(RootCommand.helpMessage(for: VMCommand.self).contains("LIFECYCLE SUBCOMMANDS:"))
        #expect(RootCommand.helpMessage(for: RunCommand.self).contains("STORAGE OPTIONS:"))
    }
}
