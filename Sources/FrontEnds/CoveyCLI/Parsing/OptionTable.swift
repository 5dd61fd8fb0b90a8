internal import ArgumentParser
internal import CoveyModel
internal import FoundationEssentials

/// The options of a command, taken from the parser's own description so that the two cannot disagree.
struct OptionTable {
    /// For each spelling, such as `-p` and `--publish`, whether it takes a value.
    let takesValue: [String: Bool]

    /// The options that may also be written before the verb.
    static let global = OptionTable(takesValue: [
        "-o": true, "--output": true, "--host": true, "--tenant": true, "-q": false, "--quiet": false, "-v": false,
        "--verbose": false, "--no-color": false,
    ])

    /// How many of the following words an option or a group such as `-it` consumes; nil if it is not in the table.
    func valueCount(of word: String) -> Int? {
        let name = String(word.prefix { $0 != "=" })
        if let takes = takesValue[name] { return takes && name == word ? 1 : 0 }
        guard word.hasPrefix("-"), word.count > 2 else { return nil }
        let letters = word.dropFirst().map { takesValue["-\($0)"] }
        return letters.contains(nil) ? nil : letters.count { $0 == true }
    }

    /// Splits a short option from a value that is attached to it: `-p80:80`, `-dm1g`.
    func detachingValue(_ word: String) -> [String]? {
        let rest = word.dropFirst().drop { takesValue["-\($0)"] == false }
        guard let letter = rest.first, takesValue["-\(letter)"] == true, rest.count > 1 else { return nil }
        guard takesValue["-\(word.prefix { $0 != "=" })"] == nil else { return nil }
        // Letters alone are more likely a long option that lacks a dash, such as -memory, except in -uroot and -ojson.
        if rest.allSatisfy({ $0.isLowercase || $0 == "-" }) {
            let long = takesValue.keys.filter { $0.hasPrefix("--") }.map { String($0.dropFirst(2)) }
            guard "uo".contains(letter), Spelling.closest(to: String(word.dropFirst()), in: long) == nil
            else { return nil }
        }
        return [String(word[...rest.startIndex]), String(rest.dropFirst())]
    }
}

extension OptionTable {
    /// The part of the parser's tool information (version 0) that names options.
    private struct Description: Decodable {
        struct Name: Decodable {
            let kind: String
            let name: String
        }
        struct Parameter: Decodable {
            let kind: String
            let names: [Name]?
        }
        struct Command: Decodable { let arguments: [Parameter]? }
        let command: Command
    }

    init(_ command: any ParsableCommand.Type) throws {
        var table: [String: Bool] = [:]
        let description = try JSONDecoder().decode(Description.self, from: Data(command._dumpHelp().utf8))
        for parameter in description.command.arguments ?? [] {
            for name in parameter.names ?? [] {
                table[(name.kind == "long" ? "--" : "-") + name.name] = parameter.kind == "option"
            }
        }
        self.init(takesValue: table)
    }
}
