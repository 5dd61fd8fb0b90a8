/// New values for some keys of the VM option table. All other options stay as they are.
package struct MachinePatch: Hashable, Sendable {
    /// By stack key.
    package var values: [String: StackValue] = [:]
    /// The contents for the keys `files` and `userData`.
    package var files: [MachineFile] = []

    package init() {}

    package var isEmpty: Bool { values.isEmpty }

    /// The name of its image; nil keeps the image.
    package var image: String? { values[MachineField.image.key.name]?.shown }

    package func sets(_ field: MachineField) -> Bool { values[field.key.name] != nil }

    /// Adds a value that a client has sent. Errors: ``ErrorCode/invalid``.
    package mutating func set(_ key: String, items: [String], entries: [String: String]) throws(CoveyError) {
        let settable = MachineField.all.filter(\.isPatchable).map(\.key)
        guard let field = settable.first(where: { $0.name == key }) else {
            throw CoveyError(
                .invalid, "a patch cannot have the key \(key)",
                remedy: "the keys are \(settable.map(\.name).joined(separator: ", "))")
        }
        guard let value = field.value(items: items, entries: entries) else {
            throw CoveyError(.invalid, "the value of \(key) is not valid", remedy: "an example is \(field.example)")
        }
        values[key] = value
    }

    /// Changes all but the image of a request that repeats an existing VM.
    ///
    /// - Parameter image: The configuration of the image that the VM will have.
    package func apply(to request: inout MachineRequest, image: ImageConfiguration?) throws(CoveyError) {
        request.imageHealth = nil
        for field in MachineField.all where field.key.name != MachineField.image.key.name {
            if let value = values[field.key.name] { field.create(&request, value) }
        }
        if case .list(let words)? = values[MachineField.args.key.name] {
            request.setCommand(words.isEmpty ? [] : try CommandOverride(arguments: words).resolved(in: image))
        }
        func isReplaced(_ file: MachineFile) -> Bool {
            sets(HostFile.seedPaths.contains(file.path) ? .userData : .files)
        }
        // A client cannot read a file back, so it keeps one by listing it without contents.
        var listed: Set<String> = []
        if case .list(let items)? = values[MachineField.files.key.name] {
            listed = Set(items.compactMap { HostFile($0)?.target })
        }
        let given = files.filter { isReplaced($0) || listed.contains($0.path) }
        let kept = request.files.filter { old in
            !given.contains { $0.path == old.path } && (!isReplaced(old) || listed.contains(old.path))
        }
        request.files = kept + given
        if var change = request.imageHealth {
            // A stack may set healthAction for a VM that has no health check.
            if request.health == nil, change.action == nil { change.then = nil }
            if change.isRemoved { change = .removal }
            if !change.isEmpty { request.health = try change.applied(to: request.health) }
        }
        request.imageHealth = request.health == nil ? .removal : nil
    }
}

extension StackField {
    /// Nil if the parts are no value of this key.
    fileprivate func value(items: [String], entries: [String: String]) -> StackValue? {
        switch form {
        case .map: return items.isEmpty ? .map(entries) : nil
        case .list, .set:
            let canonicalItems = items.compactMap(canonical)
            return entries.isEmpty && canonicalItems.count == items.count ? .list(canonicalItems.flatMap(\.self)) : nil
        case _ where items.count != 1 || !entries.isEmpty: return nil
        case .flag: return Bool(items[0]).map { .flag($0) }
        case .number(let range): return Int64(items[0]).flatMap { range.contains($0) ? .number($0) : nil }
        case .text where items[0].isEmpty: return standard == .unset ? .unset : nil
        case .text: return canonical(items[0])?.first.map { .text($0) }
        }
    }
}
