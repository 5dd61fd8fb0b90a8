internal import ArgumentParser
internal import CoveyModel

/// A command line split into its verb and the rest, and rewritten into the form that the parser understands.
struct Invocation {
    /// The words that name the command, such as `vm stop`.
    private(set) var path: [String] = []
    /// The innermost command that was recognised.
    private(set) var command: any ParsableCommand.Type = RootCommand.self
    /// Global options that were written before the verb.
    private(set) var globals: [String] = []
    /// Everything after the verb.
    let words: [String]

    init(_ arguments: [String]) {
        var rest = arguments[...]
        while let word = rest.first {
            let verbs = command.configuration.subcommands
            if !verbs.isEmpty, let count = OptionTable.global.valueCount(of: word) {
                globals += rest.prefix(count + 1)
                rest = rest.dropFirst(count + 1)
            } else if let verb = verbs.first(where: {
                $0._commandName == word || $0.configuration.aliases.contains(word)
            }) {
                command = verb
                path.append(rest.removeFirst())
            } else {
                break
            }
        }
        words = Array(rest)
    }

    /// Whether it is `run`, `vm create`, `service create` or `task run`.
    var createsMachine: Bool { [["run"], ["vm", "create"], ["service", "create"], ["task", "run"]].contains(path) }

    /// Whether a command for the guest follows the image or the VM.
    var takesCommand: Bool { createsMachine || path == ["exec"] || path == ["ssh"] }

    /// Why ``parse()`` refuses the line, if that is the reason.
    var misplacedOptions: MisplacedOptions? {
        guard takesCommand else { return nil }
        do { _ = try separatingCommand() } catch { return error as? MisplacedOptions }
        return nil
    }

    /// Parses it. Errors: the parser's; ``MisplacedOptions``; ``ErrorCode/invalid`` for a Docker option that means
    /// something else here.
    func parse() throws -> any ParsableCommand {
        if takesCommand { return try RootCommand.parseAsRoot(path + globals + separatingCommand()) }
        do { return try RootCommand.parseAsRoot(path + globals + words) } catch {
            // Building the table is slow, so only a line that fails pays for it.
            let detached = try detachingValues()
            guard detached != words else { throw error }
            return try RootCommand.parseAsRoot(path + globals + detached)
        }
    }

    /// The words with values split from their short options, as in `-n5`.
    private func detachingValues() throws -> [String] {
        let table = try OptionTable(command)
        var own: [String] = []
        var rest = words[...]
        while let word = rest.first, word != "--" {
            let count = table.valueCount(of: word)
            let parts = count == nil && word.hasPrefix("-") ? table.detachingValue(word) : nil
            own += parts ?? Array(rest.prefix((count ?? 0) + 1))
            rest = rest.dropFirst((count ?? 0) + 1)
        }
        return own + rest
    }

    /// The words with `--` inserted where the guest's command starts.
    private func separatingCommand() throws -> [String] {
        let table = try OptionTable(command)
        var own: [String] = []
        var rest = words[...]
        var hasTarget = false
        var hasPool = false
        while let word = rest.first, word != "--" {
            // OpenSSH reads its own options after the host too.
            if hasTarget, path != ["ssh"],
                let misplaced = MisplacedOptions(
                    after: path + globals + own, rest: rest, table, isImage: createsMachine)
            {
                throw misplaced
            }
            if createsMachine, let conflict = DockerOptions.conflict(rest) { throw conflict }
            if let count = table.valueCount(of: word) {
                // The parser would take the next word as the value of `--entrypoint=`.
                let isEmpty = word.hasSuffix("=") && table.takesValue[String(word.dropLast())] == true
                own += isEmpty ? [String(word.dropLast()), ""] : Array(rest.prefix(count + 1))
                rest = rest.dropFirst(count + 1)
                if ["--pool", "--snapshot"].contains(word.prefix { $0 != "=" }) { hasPool = true }
            } else if word.hasPrefix("-"), !hasTarget || !createsMachine {
                guard let parts = table.detachingValue(word) else { break }
                own += parts
                rest.removeFirst()
            } else if hasTarget || hasPool {
                return own + (createsMachine ? ["--keep-entrypoint", "--"] : ["--"]) + rest
            } else {
                if path == ["exec"], ["ls", "kill"].contains(word) { break }
                hasTarget = true
                own.append(rest.removeFirst())
            }
        }
        return own + rest
    }
}
