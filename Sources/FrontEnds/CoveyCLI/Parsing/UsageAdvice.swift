internal import ArgumentParser
internal import CoveyModel

/// Explains a command line that does not parse, and finds the line that was probably meant.
///
/// A line is suggested only if it parses. It is never run.
struct UsageAdvice {
    /// The first mistake; nil leaves the explanation to the parser.
    private(set) var problem: String?
    /// What to do, one hint each.
    private(set) var hints: [String] = []
    /// The command that was meant, such as `vm stop`.
    private(set) var path: [String] = []
    /// The corrected arguments.
    private(set) var suggestion: [String]?

    init(_ arguments: [String]) {
        guard let invocation = correctingVerb(Invocation(arguments)), let table = try? OptionTable(invocation.command)
        else { return }
        let head = invocation.path + invocation.globals
        let corrected: (words: [String], values: [Int])? = correctingOptions(invocation, table)
        let respelt: MisplacedOptions? = corrected.flatMap { Invocation(head + $0.words).misplacedOptions }
        if let typed = invocation.misplacedOptions ?? respelt {
            explain(typed, forCovey: (respelt ?? typed).forCovey)
            return
        }
        guard let options = corrected else { return }
        var candidates = [options.words]
        for index in options.values where index < options.words.count {
            for value in UsageAdvice.respellings(options.words[index], of: options.words[index - 1]) {
                var words = options.words
                words[index] = value
                candidates.append(words)
            }
        }
        if path == ["volume", "create"] { candidates.append(options.words + ["--size", "10G"]) }
        if path == ["vm", "wait"] { candidates.append(options.words + ["--for", "exit"]) }
        if path == ["image", "export"], let index = options.words.dropLast().firstIndex(of: "-o") {
            var words = options.words
            words.removeSubrange(index...index + 1)
            candidates.append(words + [options.words[index + 1]])
        }
        suggestion = candidates.map { head + $0 }.first { (try? Invocation($0).parse()) != nil }
        guard let suggestion else { return }
        hints.append("try: \(UsageAdvice.line(suggestion))")
    }

    /// Names both spellings, since only the user knows which is meant.
    private mutating func explain(_ misplaced: MisplacedOptions, forCovey: [String]) {
        problem = problem ?? misplaced.message
        hints.append("if it is meant for covey: \(UsageAdvice.line(forCovey))")
        var lines: [[String]] = [forCovey]
        if let forCommand = misplaced.forCommand {
            hints.append("if it is meant for the command: \(UsageAdvice.line(forCommand))")
            lines.append(forCommand)
        }
        suggestion = lines.first { (try? Invocation($0).parse()) != nil }
        guard suggestion != forCovey, let named = misplaced.namingCommand else { return }
        hints.append("if the image has no entrypoint, name the command, as in: \(UsageAdvice.line(named))")
    }

    private static func line(_ words: [String]) -> String { (["covey"] + words.map(quoted)).joined(separator: " ") }

    /// Nil if no verb comes close.
    private mutating func correctingVerb(_ typed: Invocation) -> Invocation? {
        var invocation = typed
        // A noun and its verb may each be both misspelt and Docker's.
        for _ in 0..<5 {
            path = invocation.path
            if invocation.command.configuration.subcommands.isEmpty { return invocation }
            guard let word = invocation.words.first else { return nil }
            var meant = path + ["--host"]
            if word != "-H" {
                guard !word.hasPrefix("-") else { return nil }
                let name = (path + [word]).joined(separator: " ")
                problem = problem ?? "unknown command 'covey \(name)'"
                if let advice = DockerVerbs.advice(name) {
                    hints.append(advice)
                    return nil
                }
                let equivalent = DockerVerbs.equivalents[name]?.split(separator: " ").map { String($0) }
                guard let found = equivalent ?? UsageAdvice.verb(like: word, in: invocation) else { return nil }
                meant = found
            }
            invocation = Invocation(invocation.globals + meant + invocation.words.dropFirst())
        }
        return nil
    }

    private static func verb(like word: String, in invocation: Invocation) -> [String]? {
        func verbs(_ command: any ParsableCommand.Type) -> [String] {
            command.configuration.subcommands.filter { $0.configuration.shouldDisplay }.map { $0._commandName }
        }
        let path = invocation.path
        if path.isEmpty, verbs(VMCommand.self).contains(word) { return ["vm", word] }
        if path == ["vm"] || path == ["system"], verbs(RootCommand.self).contains(word) { return [word] }
        let others = path.isEmpty ? verbs(VMCommand.self) + ["container"] : []
        return Spelling.closest(to: word, in: verbs(invocation.command) + others).map { path + [$0] }
    }

    /// The corrected words, and the positions of option values among them. Nil if an option has no replacement.
    private mutating func correctingOptions(
        _ invocation: Invocation, _ table: OptionTable
    ) -> (words: [String], values: [Int])? {
        var words: [String] = []
        var values: [Int] = []
        var rest = invocation.words[...]
        var hasTarget = false
        while let word = rest.first, word != "--" {
            let isOption = word.hasPrefix("-") && word != "-"
            if hasTarget, !isOption || (invocation.createsMachine && table.valueCount(of: word) == nil) { break }
            let conflicts = invocation.createsMachine && DockerOptions.conflict(rest) != nil
            rest.removeFirst()
            guard isOption else {
                hasTarget = invocation.takesCommand
                words.append(word)
                continue
            }
            let name = String(word.prefix { $0 != "=" })
            let attached = name == word ? nil : String(word.dropFirst(name.count + 1))
            let value = attached ?? rest.first
            guard let new = replacement(name, value, isAttached: attached != nil, conflicts: conflicts, table) else {
                if let parts = table.detachingValue(word) {
                    rest = (parts + rest)[...]
                } else if let flags = ungrouping(word, table) {
                    rest = (flags + rest)[...]
                } else {
                    problem = problem ?? "unknown option '\(name)'"
                    return nil
                }
                continue
            }
            if table.valueCount(of: name) == nil { problem = problem ?? "unknown option '\(name)'" }
            if let note = new.note { hints.append("\(name): \(note)") }
            guard let replaced = new.words else { return nil }
            words += replaced
            if replaced.count > 1 { values.append(words.count - 1) }
            if new.takesValue, attached == nil { rest = rest.dropFirst() }
        }
        return (words + rest, values)
    }

    /// The options in a group such as `-af`, if each is Covey's or Docker's.
    private func ungrouping(_ word: String, _ table: OptionTable) -> [String]? {
        let flags = word.dropFirst().map { "-\($0)" }
        let areKnown = flags.allSatisfy {
            table.valueCount(of: $0) != nil || DockerOptions.replacement($0, value: "", verb: path.last ?? "") != nil
        }
        return flags.count > 1 && areKnown ? flags : nil
    }

    private func replacement(
        _ name: String, _ value: String?, isAttached: Bool, conflicts: Bool, _ table: OptionTable
    ) -> DockerOptions.Replacement? {
        if let value, conflicts || name == "--volume" || (name == "-v" && isAttached) {
            if name == "-h" { return .init(words: ["--hostname", value]) }
            let flags = conflicts && name != "-v" ? [String(name.dropLast())] : []
            let isPath = name == "--volume" && DockerOptions.isHostPath(value)
            return .init(
                words: flags + DockerOptions.mount(value),
                note: isPath ? "a host directory or file needs --share when the VM is created" : nil)
        }
        var meant = name
        if table.valueCount(of: name) == nil {
            if let docker = DockerOptions.replacement(name, value: value ?? "", verb: path.last ?? "") { return docker }
            let bare = String(name.drop { $0 == "-" })
            let long = table.takesValue.keys.filter { $0.hasPrefix("--") }.map { String($0.dropFirst(2)) }.sorted()
            if bare.count <= 3, !long.contains(bare), table.valueCount(of: "-\(bare)") == 0 {
                meant = "-\(bare)"
            } else {
                guard bare.count > 1, let close = Spelling.closest(to: bare, in: long) else { return nil }
                meant = "--\(close)"
            }
        }
        if let value, table.valueCount(of: meant) != 0 { return DockerOptions.correcting(value, of: meant) }
        return .init(words: isAttached && value == "false" ? [] : [meant], takesValue: false)
    }

    /// Other ways to write a value that may be what the option takes.
    private static func respellings(_ value: String, of option: String) -> [String] {
        var others = [value.lowercased()]
        if let number = Double(value), (0..<1e9).contains(number) {
            others += ["\(value)s", "\(value)G"]
        }
        if value.contains(",") { others.append(String(value.map { $0 == "," ? "." : $0 })) }
        if value == "container" { others.append("vm") }
        return others.filter { $0 != value }
    }

    private static func quoted(_ word: String) -> String {
        if !word.isEmpty, word.allSatisfy({ $0.isLetter || $0.isNumber || "-_=+:,./@%".contains($0) }) { return word }
        return "'" + word.map { $0 == "'" ? "'\\''" : String($0) }.joined() + "'"
    }
}
