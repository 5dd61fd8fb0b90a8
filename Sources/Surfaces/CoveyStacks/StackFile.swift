package import CoveyModel
internal import CoveyText
internal import Yams

/// Reads a stack's file. Every error names the line and the column.
package struct StackFile {
    private let path: String

    /// Reads a text. Errors: ``ErrorCode/invalid`` with where it is wrong.
    ///
    /// - Parameter path: What errors call it.
    package static func read(_ text: String, path: String) throws(CoveyError) -> Stack {
        try InputText.parse(text, path: path) { try StackFile(path: path).stack($0) }
    }

    private func stack(_ text: String) throws(CoveyError) -> Stack {
        let root = try compose(text)
        var name: String?
        var resources: [StackResource] = []
        var machines: [String: Machine] = [:]
        var schedule: [String: StackValue] = [:]
        for (key, value) in try map(root, "a stack") {
            let word = try string(key, "a key")
            if word == "stack" {
                let text = try string(value, "stack")
                do { try Names.checkLabel(text, kind: "stack") } catch {
                    throw refusal(value, error.message, remedy: error.remedy ?? "")
                }
                name = text
            } else if let kind = StackKind(rawValue: word) {
                for (key, value) in try map(value, word) {
                    let resource = try resource(kind, key, value)
                    resources.append(resource)
                    guard kind.isWorkload else { continue }
                    guard machines.updateValue(Machine(name: key, fields: value), forKey: resource.name) == nil else {
                        throw refusal(key, "\(resource.name) is both a VM and a service", remedy: "rename one of them")
                    }
                }
            } else if let field = StackKind.stack.field(word) {
                schedule[word] = try declared(value, field)
            } else if !word.hasPrefix("x-") {
                let known: [String] = ["stack"] + StackKind.allCases.map(\.rawValue) + StackField.ofStacks.map(\.name)
                throw refusal(key, "unknown key \(word)", remedy: StackHint.forKey(word, known: known))
            }
        }
        guard let name else {
            throw refusal(root, "the stack has no name", remedy: "write stack: NAME as the first line")
        }
        let order = StackKind.allCases.flatMap { kind in resources.filter { $0.kind == kind } }
        let whole: [StackResource] = schedule.isEmpty ? [] : [StackResource(.stack, name, schedule)]
        return Stack(name: name, resources: try ordered(order, machines) + whole)
    }

    /// Where a machine is written.
    private struct Machine {
        let name: Yams.Node
        let fields: Yams.Node

        /// Where it says that it waits for another.
        func place(of other: String) -> Yams.Node {
            let after = fields.mapping?.first { $0.key.scalar?.string == "after" }
            return after?.value.sequence?.first { $0.scalar?.string == other } ?? name
        }
    }

    private func compose(_ text: String) throws(CoveyError) -> Yams.Node {
        try YAMLKeys.check(text, path: path)
        let root: Yams.Node?
        do { root = try Yams.compose(yaml: text) } catch {
            let (mark, problem) = Self.place(of: error)
            throw CoveyError(
                .invalid, "\(path)\(mark.map { ":\($0.line):\($0.column)" } ?? ""): invalid YAML: \(problem)",
                remedy: "see covey apply --help for an example")
        }
        guard let root, root.mapping != nil else {
            throw CoveyError(
                .invalid, "\(path): the file contains no stack", remedy: "see covey apply --help for an example")
        }
        return root
    }

    private static func place(of error: any Error) -> (Mark?, String) {
        guard let error = error as? YamlError else { return (nil, "\(error)") }
        return switch error {
        case .scanner(_, let problem, let mark, _), .parser(_, let problem, let mark, _),
            .composer(_, let problem, let mark, _):
            (mark, problem)
        case .duplicatedKeysInMapping(let keys, let context):
            (context.mark, "\(keys.joined(separator: ", ")) is defined twice")
        case .reader(let problem, _, _, _), .writer(let problem), .emitter(let problem), .representer(let problem):
            (nil, problem)
        case .no, .memory, .dataCouldNotBeDecoded: (nil, "the file is not valid UTF-8")
        }
    }

    private func resource(_ kind: StackKind, _ key: Yams.Node, _ value: Yams.Node) throws(CoveyError) -> StackResource {
        let name = try string(key, "a name")
        let singular = kind.singular
        do {
            if kind == .services { try ReplicatedService.check(name: name) }
            if kind == .images { try Names.checkImage(name) } else { try Names.check(name, kind: singular) }
        } catch {
            throw refusal(key, error.message, remedy: error.remedy ?? "")
        }
        var fields: [String: StackValue] = [:]
        // A name with nothing behind it has what the daemon chooses.
        for (key, value) in try map(value, "\(singular) \(name)") {
            let word = try string(key, "a key")
            if word.hasPrefix("x-") { continue }
            guard let field = kind.field(word) else {
                throw refusal(
                    key, "unknown \(singular) key \(word)",
                    remedy: StackHint.forKey(word, known: kind.fields.map(\.name)))
            }
            fields[word] = try declared(value, field)
        }
        for field in kind.fields where field.isRequired && fields[field.name] == nil {
            throw refusal(
                key, "\(singular) \(name) has no \(field.name)", remedy: "write \(field.name): \(field.example)")
        }
        if kind == .images && fields.count != 1 {
            throw refusal(
                key, "image \(name) needs exactly one source", remedy: "write pull: REFERENCE or build: debian")
        }
        if fields["command"] != nil, fields["args"] != nil {
            throw refusal(
                key, "vm \(name) has both command and args",
                remedy: "use args to keep the image's entrypoint, or command to replace it")
        }
        // A VM stores one list of arguments, so that is what is compared.
        if case .list(var words)? = fields.removeValue(forKey: "entrypoint") {
            if case .list(let rest)? = fields.removeValue(forKey: "args") ?? fields["command"] { words += rest }
            guard !words.isEmpty else {
                throw refusal(key, "vm \(name) has an empty entrypoint and no command", remedy: "add command: […]")
            }
            fields["command"] = .list(words)
        }
        if let size = fields.removeValue(forKey: "shmSize").flatMap({ ByteCount($0.shown) }) {
            var mounts = [TmpfsMount(sharedMemory: size).description]
            if case .list(let others)? = fields["tmpfs"] { mounts += others }
            fields["tmpfs"] = .list(mounts.sorted())
        }
        if fields["health"] == .text("none"), fields.keys.count(where: { $0.hasPrefix("health") }) > 1 {
            throw refusal(
                key, "vm \(name) configures a health check but has health: none", remedy: "remove the other health keys"
            )
        }
        return StackResource(kind, name, fields)
    }

    /// Nil if the key is empty, which is the same as missing.
    private func declared(_ node: Yams.Node, _ field: StackField) throws(CoveyError) -> StackValue? {
        if node.tag.description == "!reset" {
            guard let reset = field.reset else {
                throw refusal(node, "\(field.name) cannot be reset", remedy: "write the value that it is to have")
            }
            return reset
        }
        if node.isNothing || (node.scalar?.string == "" && field.name != "entrypoint") { return nil }
        return try value(node, field)
    }

    private func value(_ node: Yams.Node, _ field: StackField) throws(CoveyError) -> StackValue {
        switch field.form {
        case .text(let words):
            let texts = try canonical(node, field)
            guard texts.count == 1,
                let text = words.isEmpty ? texts[0] : words.first(where: { $0 == texts[0].lowercased() })
            else { throw wrong(node, field) }
            return .text(text)
        case .number(let range):
            guard let text = node.scalar?.string, let number = Int64(InputText.trimmed(text)), range.contains(number)
            else {
                throw wrong(node, field)
            }
            return .number(number)
        case .flag:
            guard let text = node.scalar?.string, let flag = Yams.Node(InputText.trimmed(text)).bool else {
                throw wrong(node, field)
            }
            return .flag(flag)
        case .list: return .list(try list(node, field))
        case .set: return .list(try list(node, field).sorted())
        case .map: return .map(try pairs(node, field))
        }
    }

    /// A map, or a list of `KEY=VALUE`.
    private func pairs(_ node: Yams.Node, _ field: StackField) throws(CoveyError) -> [String: String] {
        var entries: [(place: Yams.Node, name: String, value: String)] = []
        for item in node.sequence.map({ Array($0) }) ?? [node] {
            if let text = item.scalar?.string {
                guard let sign = text.firstIndex(of: "=") else {
                    throw refusal(
                        item, "this entry of \(field.name) has no value", remedy: "write KEY=VALUE or KEY: VALUE")
                }
                // Unquoted lines without dashes would be folded into the first value.
                guard node.sequence != nil else {
                    throw refusal(
                        item, "\(field.name) must be a map or a list", remedy: "write each entry as - KEY=VALUE")
                }
                entries.append((item, String(text[..<sign]), String(text[sign...].dropFirst())))
                continue
            }
            for (key, value) in try map(item, field.name) {
                let name = try string(key, "a key")
                entries.append((key, name, try string(value, name)))
            }
        }
        var pairs: [String: String] = [:]
        for (place, name, value) in entries {
            guard !name.isEmpty, name == InputText.trimmed(name),
                name.unicodeScalars.allSatisfy({ $0 != "=" && InputText.invisibleName($0) == nil })
            else {
                throw refusal(
                    place, "\"\(name)\" is not a valid key", remedy: "write \(field.name): {\(field.example)}")
            }
            pairs[name] = value
        }
        return pairs
    }

    /// A list, a single item, or a map of names without values.
    private func list(_ node: Yams.Node, _ field: StackField) throws(CoveyError) -> [String] {
        if field.hasWords, node.sequence == nil {
            guard let text = node.scalar?.string, let words = CommandWords.split(text) else {
                throw refusal(
                    node, "\(field.name) is not a plain command: it has shell syntax or an unclosed quote",
                    remedy: "write a list, such as \(field.name): [sh, -c, \"COMMAND\"]")
            }
            return words
        }
        var items = node.sequence.map { Array($0) } ?? [node]
        if node.mapping != nil, field.name == "ulimits" {
            items = []
            for (key, value) in try map(node, field.name) { items.append(try ulimit(key, value, field)) }
        } else if node.mapping != nil {
            let entries = try map(node, field.name)
            guard entries.allSatisfy({ $0.value.isNothing || $0.value.mapping?.isEmpty == true }) else {
                throw wrong(node, field)
            }
            items = entries.map { $0.key }
        }
        var texts: [String] = []
        for item in items { texts += try canonical(item, field) }
        return texts
    }

    /// `nofile: 1024` or `nofile: {soft: 1024, hard: 4096}` as an item of a list.
    private func ulimit(_ key: Yams.Node, _ value: Yams.Node, _ field: StackField) throws(CoveyError) -> Yams.Node {
        var limit = value.scalar?.string ?? ""
        if value.scalar == nil {
            let bounds = try pairs(value, field)
            guard bounds.count == 2, let soft = bounds["soft"], let hard = bounds["hard"] else {
                throw wrong(value, field)
            }
            limit = "\(soft):\(hard)"
        }
        let name = try string(key, "a key")
        return .scalar(.init("\(name)=\(limit)", .implicit, .plain, key.mark))
    }

    private func canonical(_ node: Yams.Node, _ field: StackField) throws(CoveyError) -> [String] {
        guard let scalar = node.scalar else { throw wrong(node, field) }
        let text = scalar.style == .plain ? InputText.trimmed(scalar.string) : scalar.string
        if let hint = StackHint.forValue(text, of: field) {
            throw refusal(node, "\"\(text)\" is not valid for \(field.name)", remedy: hint)
        }
        guard !text.isEmpty || field.hasWords, let texts = field.canonical(text) ?? field.canonical(text.lowercased())
        else { throw wrong(node, field) }
        return texts
    }

    /// Puts machines behind those that they wait for; what waits for nothing stays where it is.
    private func ordered(
        _ resources: [StackResource], _ machines: [String: Machine]
    ) throws(CoveyError) -> [StackResource] {
        let names = Set(resources.filter(\.kind.isWorkload).map(\.name))
        var done: Set<String> = []
        var result = resources.filter { !$0.kind.isWorkload }
        var waiting = resources.filter(\.kind.isWorkload)
        for machine in waiting {
            for name in machine.after where !names.contains(name) {
                throw refusal(
                    machines[machine.name]?.place(of: name),
                    "vm \(machine.name) waits for \(name), which is not in the stack",
                    remedy: "after can only list VMs and services from the same file")
            }
        }
        while !waiting.isEmpty {
            guard let next = waiting.firstIndex(where: { done.isSuperset(of: $0.after) }) else {
                throw refusal(
                    waiting.first.flatMap { machines[$0.name]?.name },
                    "\(waiting.map(\.name).joined(separator: ", ")) wait for each other",
                    remedy: "remove one of their after entries to break the cycle")
            }
            let machine = waiting.remove(at: next)
            done.insert(machine.name)
            result.append(machine)
        }
        return result
    }

    // MARK: nodes

    /// A map's entries with merge keys (`<<`) resolved: its own keys win, then those of earlier merged maps.
    private func map(_ node: Yams.Node, _ what: String) throws(CoveyError) -> [(key: Yams.Node, value: Yams.Node)] {
        if node.isNothing { return [] }
        var entries: [(key: Yams.Node, value: Yams.Node)] = []
        var keys: Set<String?> = []
        // Each anchor is visited once, however often it is merged.
        var visited: Set<[Int?]> = []
        var pending = [node]
        while let next = pending.popLast() {
            guard let mapping = next.mapping else {
                if !visited.isEmpty { throw refusal(next, "only maps can be merged", remedy: "write <<: *ANCHOR") }
                throw refusal(next, "\(what) must be a map", remedy: "write KEY: VALUE lines, indented by two spaces")
            }
            guard visited.insert([next.mark?.line, next.mark?.column]).inserted else { continue }
            for (key, value) in mapping {
                if key.scalar?.string == "<<", key.scalar?.style == .plain {
                    let merged = value.sequence.map { Array($0) } ?? [value]
                    pending.append(contentsOf: merged.reversed())
                } else if keys.insert(key.scalar?.string).inserted {
                    entries.append((key, value))
                }
            }
        }
        return entries
    }

    private func string(_ node: Yams.Node, _ what: String) throws(CoveyError) -> String {
        guard let text = node.scalar?.string else {
            throw refusal(
                node, "\(what) must be a string",
                remedy: "write a single value, in quotes if it contains special characters")
        }
        return text
    }

    private func wrong(_ node: Yams.Node, _ field: StackField) -> CoveyError {
        let isList = if case .list = field.form { true } else if case .set = field.form { true } else { false }
        let found =
            node.scalar.map { "\"\($0.string)\" is not valid for \(field.name)" }
            ?? "this value is not valid for \(field.name)"
        return refusal(
            node, found, remedy: "write \(field.name): \(isList ? "[\"\(field.example)\"]" : field.example)")
    }

    private func refusal(_ node: Yams.Node?, _ why: String, remedy: String) -> CoveyError {
        let place = node?.mark.map { ":\($0.line):\($0.column)" } ?? ""
        return CoveyError(.invalid, "\(path)\(place): \(why)", remedy: remedy)
    }
}

extension Yams.Node {
    fileprivate var isNothing: Bool {
        guard let scalar else { return false }
        return scalar.style == .plain && ["", "~", "null"].contains(scalar.string)
    }
}
