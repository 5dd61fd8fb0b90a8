internal import ArgumentParser
internal import CoveyModel

// Declares options with the name and help text of a row in the VM option table. `note` is appended to the help.

extension Option {
    init<Item: ExpressibleByArgument>(
        _ field: MachineField, short: Character? = nil, note: String? = nil, completion: CompletionKind? = nil
    ) where Value == Item? {
        self.init(name: field.names(short), help: field.help(note), completion: completion)
    }

    init<Item: ExpressibleByArgument>(
        wrappedValue: [Item], _ field: MachineField, short: Character? = nil, note: String? = nil,
        completion: CompletionKind? = nil
    ) where Value == [Item] {
        self.init(
            wrappedValue: wrappedValue, name: field.names(short), help: field.help(note, "Repeatable."),
            completion: completion)
    }
}

extension Flag where Value == Bool {
    init(wrappedValue: Bool, _ field: MachineField) {
        self.init(wrappedValue: wrappedValue, name: field.names(nil), help: field.help())
    }
}

extension Flag where Value == Bool? {
    /// `--NAME` and `--no-NAME`.
    init(_ field: MachineField) { self.init(name: field.names(nil), inversion: .prefixedNo, help: field.help()) }
}

extension MachineField {
    fileprivate func names(_ short: Character?) -> NameSpecification {
        let long = flag ?? key.name
        guard let short else { return .customLong(long) }
        return [.customLong(long), .customShort(short)]
    }

    fileprivate func help(_ notes: String?...) -> ArgumentHelp {
        // `joined` would cost a plain `exec` or `run` a scan of all protocol conformances.
        var text = key.about
        for case let note? in notes { text += " " + note }
        return ArgumentHelp(text)
    }
}
