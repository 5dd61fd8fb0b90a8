/// One row of the VM option table. Flags, stack keys, exports and diffs are derived from it.
package struct MachineField: Sendable {
    /// Every option, in the order of exports and diffs.
    package static let all: [MachineField] = Array(
        [resources, storage, networking, process, lifecycle, placement, metadata].joined())

    /// How the result of an update lists a change of the option.
    enum Diff: Sendable {
        /// Under its key, taking effect immediately.
        case value
        /// Under this name and with this text, taking effect immediately.
        case text(String, @Sendable (MachineSpec) -> String?)
        /// By another row, or by a rule of ``MachineChangePlan`` that depends on the VM's state.
        case elsewhere
    }

    /// An existing value and its replacement.
    struct Delta<Value> {
        let old: Value?
        let new: Value
    }

    /// The stack key.
    package let key: StackField
    /// The long option of `vm create`, without dashes; nil if there is none.
    package let flag: String?
    /// The value of an existing VM; nil if it is unset.
    package let read: @Sendable (VirtualMachine) -> StackValue?
    /// Puts a canonical value into a create request.
    package let create: @Sendable (inout MachineRequest, StackValue) -> Void
    /// Puts the step from an existing to a declared value into an update.
    package let update: @Sendable (inout MachineChange, StackValue?, StackValue) -> Void
    /// Whether a ``MachinePatch`` can have it. The stack reader turns the other keys into these.
    let isPatchable: Bool
    private let diff: Diff

    /// Describes an option.
    ///
    /// - Parameters:
    ///   - read: Nil if the VM does not store the option, so that plans cannot compare it.
    ///   - create: Nil if the stack reader or `covey apply` resolves the key.
    ///   - update: Nil if a change requires replacing the VM.
    init<Value>(
        _ name: String, flag: String?, _ codec: FieldCodec<Value>, example: String, about: String,
        isRequired: Bool = false, isExported: Bool = true, standard: StackValue? = nil, diff: Diff = .value,
        read: (@Sendable (VirtualMachine) -> Value?)? = nil,
        create: (@Sendable (inout MachineRequest, Value) -> Void)? = nil,
        update: (@Sendable (inout MachineChange, Delta<Value>) -> Void)? = nil
    ) {
        var key = StackField(
            name, codec.form, example, isFixed: update == nil, isRequired: isRequired, standard: standard,
            about: about, canonical: codec.canonical)
        key.isCommand = codec.isCommand
        key.isCompared = read != nil
        key.isExported = isExported
        key.unitHint = codec.unitHint
        self.key = codec.fits.map { key.fitting($0) } ?? key
        self.flag = flag
        self.diff = diff
        isPatchable = read != nil || create != nil
        self.read = { machine in
            guard let read, let value = read(machine) else { return nil }
            return codec.encode(value)
        }
        self.create = { request, declared in
            if let value = codec.decode(declared) { create?(&request, value) }
        }
        self.update = { change, existing, declared in
            guard let value = codec.decode(declared) else { return }
            update?(&change, Delta<Value>(old: existing.flatMap(codec.decode), new: value))
        }
    }

    /// The change of this option between two versions of a VM; nil if there is none to list.
    func change(from old: VirtualMachine, to new: VirtualMachine) -> FieldChange? {
        func shown(_ value: StackValue?) -> String? {
            if case .flag(let flag)? = value { "\(flag)" } else { value?.shown }
        }
        let change: FieldChange
        switch diff {
        case .value:
            // An empty list and an unset one are the same.
            if [old, new].allSatisfy({ read($0) ?? .list([]) == .list([]) }) { return nil }
            change = FieldChange(field: key.name, from: shown(read(old)), to: shown(read(new)))
        case .text(let name, let text): change = FieldChange(field: name, from: text(old.spec), to: text(new.spec))
        case .elsewhere: return nil
        }
        return change.from == change.to ? nil : change
    }
}

extension MachineField.Delta where Value: Collection, Value.Element: Equatable {
    var added: [Value.Element] { new.filter { old?.contains($0) != true } }
    var removed: [Value.Element] { old?.filter { !new.contains($0) } ?? [] }
}

extension MachineField.Delta where Value == [String: String] {
    /// The entries to set and the keys to remove.
    var edits: ([String: String], [String]) {
        (new.filter { old?[$0.key] != $0.value }, (old ?? [:]).keys.filter { new[$0] == nil }.sorted())
    }
}
