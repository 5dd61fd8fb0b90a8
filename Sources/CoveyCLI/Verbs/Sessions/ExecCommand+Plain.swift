internal import ArgumentParser

extension ExecCommand {
    /// The command of a plain line, `exec [OPTION]… VM [--] COMMAND…` with each option once (but `--env`) and apart from its
    /// value; nil for any other line, also a wrong one: those are the parser's.
    ///
    /// The parser takes longer than the program in the machine: it asks for conformances of many types, and the runtime
    /// finds each by looking at all there are.
    static func plain(_ arguments: [String]) -> ExecCommand? {
        guard arguments.first == "exec" else { return nil }
        var options = PlainOptions()
        guard options.read(arguments.dropFirst()), let machine = options.machine else { return nil }
        var environment = EnvironmentOptions()
        environment.env = options.env
        environment.envFile = []
        var global = GlobalOptions()
        global.output = .table
        global.quiet = false
        global.noColor = false
        global.verbose = false
        global.host = options.values["--host"]
        global.tenant = options.values["--tenant"]
        // Values, not initial values: a property that has only those cannot be read.
        var found = ExecCommand()
        found.global = global
        found.interactive = options.flags.contains("i")
        found.tty = options.flags.contains("t")
        found.detach = options.flags.contains("d")
        found.user = options.values["--user"]
        found.workdir = options.values["--workdir"]
        found.environment = environment
        found.detachKeys = .usual
        found.signal = nil
        found.vm = machine
        found.listed = nil
        found.command = options.command
        // What is wrong is told by the parser.
        do { try found.validate() } catch { return nil }
        return found
    }
}

/// The words of a plain line.
private struct PlainOptions {
    var flags: Set<Character> = []
    var values: [String: String] = [:]
    var env: [EnvironmentEntry] = []
    var machine: String?
    var command: [String] = []

    private static let flagNames: [String: Character] = ["--interactive": "i", "--tty": "t", "--detach": "d"]
    private static let valueNames = [
        "--host": "--host", "--tenant": "--tenant", "--user": "--user", "-u": "--user", "--workdir": "--workdir",
        "-w": "--workdir", "--env": "--env", "-e": "--env",
    ]

    /// Reads them. Returns false where they are not plain.
    mutating func read(_ words: ArraySlice<String>) -> Bool {
        var words = words
        while let word = words.popFirst() {
            if word == "--" {
                command = Array(words)
                return true
            } else if let name = PlainOptions.valueNames[word] {
                guard let value = words.popFirst(), !value.isEmpty, !value.hasPrefix("-") else { return false }
                guard name == "--env" ? add(environment: value) : values.updateValue(value, forKey: name) == nil
                else { return false }
            } else if let flag = PlainOptions.flagNames[word] {
                guard flags.insert(flag).inserted else { return false }
            } else if word.hasPrefix("-") {
                let letters = word.dropFirst()
                guard !letters.isEmpty, letters.allSatisfy({ "itd".contains($0) && flags.insert($0).inserted }) else {
                    return false
                }
            } else if let machine {
                command = [word] + words
                return !["ls", "kill"].contains(machine)
            } else {
                guard !word.isEmpty else { return false }
                machine = word
            }
        }
        return true
    }

    private mutating func add(environment value: String) -> Bool {
        guard let pair = EnvironmentEntry(argument: value) else { return false }
        env.append(pair)
        return true
    }
}
